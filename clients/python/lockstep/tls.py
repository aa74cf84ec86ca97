"""A TLS context that follows its files when they are renewed (docs/tls.md)."""

import contextlib
import logging
import os
import ssl
from pathlib import Path
from typing import Any

_SETTINGS = ("check_hostname", "verify_mode", "verify_flags", "options", "minimum_version", "maximum_version")


def tls_context(
    certificate: str | os.PathLike[str], key: str | os.PathLike[str], authority: str | os.PathLike[str]
) -> ssl.SSLContext:
    """Loads the three PEM files of docs/tls.md. A client's next connection uses renewed ones. Raises OSError."""
    context = _unloaded([Path(each).absolute() for each in (certificate, key, authority)])
    context.load()
    return context


def _unloaded(files: list[Path]) -> _Renewing:
    context = _Renewing(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False  # a member's certificate names its node, which the connection checks
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.follow(files)
    return context


def current_context(given: ssl.SSLContext) -> ssl.SSLContext:
    return given.current() if isinstance(given, _Renewing) else given


class _Renewing(ssl.SSLContext):
    """Renewed files go into a new context, because a context cannot forget an authority."""

    def follow(self, files: list[Path]) -> None:
        self._files = files
        self._added: list[tuple[Any, ...]] = []  # authorities and revocation lists from the program
        self._loaded: tuple[object, ssl.SSLContext | None] = (None, None)  # the files' versions, and a renewed context
        self._trouble = ""
        self._trusts_itself = False  # the members may have another authority than the clients

    def load(self) -> None:
        versions = self._versions()
        self.load_cert_chain(self._files[0], self._files[1])
        super().load_verify_locations(self._files[2])
        self._loaded = (versions, None)
        with contextlib.suppress(OSError):
            self._require_own_trust()
            self._trusts_itself = True

    def load_verify_locations(self, cafile: Any = None, capath: Any = None, cadata: Any = None) -> None:
        super().load_verify_locations(cafile, capath, cadata)
        self._added.append((cafile, capath, cadata))

    def __reduce__(self) -> tuple[Any, ...]:
        return _unloaded, (self._files,), (*self._adjustments(), self._trusts_itself)

    def __setstate__(self, state: Any) -> None:
        settings, added, *trusts_itself = state  # 0.4.0 did not pickle the third
        with contextlib.suppress(OSError):  # it would end a pool's worker; current() tries again
            self.load()
        if any(trusts_itself) and not self._trusts_itself:  # a renewal is under way
            self._trusts_itself, self._loaded = True, (None, None)
        _adjust(self, settings, added)

    def current(self) -> ssl.SSLContext:
        """Keeps the last usable files while the present ones are not, as in the middle of a renewal."""
        try:
            if (versions := self._versions()) != self._loaded[0]:
                renewed = self._load(ssl.PROTOCOL_TLS_CLIENT)
                if self._trusts_itself:
                    self._require_own_trust()
                self._loaded, self._trouble = (versions, renewed), ""
        except (TimeoutError, InterruptedError):  # from a signal handler
            raise
        except OSError as error:
            if self._loaded[0] is None:
                raise ConnectionError("cannot use %s, %s and %s: %s" % (*self._files, error)) from None
            if self._trouble != str(error):
                self._trouble = str(error)
                text = "cannot use %s, %s and %s: %s; the last certificate stays in use"
                logging.getLogger("lockstep").warning(text, *self._files, error)
        return self._loaded[1] or self

    def _versions(self) -> object:
        """Also names a missing file, which the errors of ssl do not."""
        return [(each.st_ino, each.st_size, each.st_ctime_ns) for each in map(Path.stat, self._files)]

    def _adjustments(self) -> tuple[dict[str, Any], list[tuple[Any, ...]]]:
        return {name: int(getattr(self, name)) for name in _SETTINGS}, self._added

    def _load(self, protocol: Any) -> ssl.SSLContext:
        if not all(map(Path.is_file, self._files)):  # a pipe would block
            raise OSError("one is not a regular file")
        made = ssl.SSLContext(protocol)
        made.load_cert_chain(self._files[0], self._files[1], password="")  # or OpenSSL asks on the terminal
        made.load_verify_locations(self._files[2])
        _adjust(made, *self._adjustments())
        return made

    def _require_own_trust(self) -> None:
        """Raises unless the authority vouches for the certificate now. Only a handshake makes ssl check that."""
        client, judge = self._load(ssl.PROTOCOL_TLS_CLIENT), self._load(ssl.PROTOCOL_TLS_SERVER)
        judge.check_hostname = client.check_hostname = False
        client.verify_mode = ssl.CERT_NONE
        there, back = ssl.MemoryBIO(), ssl.MemoryBIO()
        for side in [client.wrap_bio(back, there), judge.wrap_bio(there, back, server_side=True)] * 3:
            with contextlib.suppress(ssl.SSLWantReadError):
                side.do_handshake()


def _adjust(context: ssl.SSLContext, settings: dict[str, Any], added: list[tuple[Any, ...]]) -> None:
    for name, value in settings.items():
        setattr(context, name, value)
    for each in added:
        context.load_verify_locations(*each)
