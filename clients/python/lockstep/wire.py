"""The bytes of handshakes and frames (docs/formats.md, "Frames"). No I/O."""

from __future__ import annotations

import struct
from dataclasses import dataclass

import xxhash

MAX_PAYLOAD_BYTES = 16 << 20

OFFER, ACCEPTANCE, REFUSAL = 1, 2, 3

_MAGIC = b"lockstep"
_HELLO_START = struct.Struct("<8sHH")
_HELLO = struct.Struct("<8sHHBBHQQ")
_HEADER = struct.Struct("<IBBHQ")


class Malformed(Exception):
    """The peer's bytes violate the protocol."""


@dataclass(frozen=True)
class Hello:
    step: int
    cluster: bytes
    purpose: bytes = b""
    node: int = 0
    cause: int = 0
    reason: bytes = b""


@dataclass(frozen=True)
class Frame:
    kind: int
    id: int
    payload: bytes = b""


def _check(data: bytes) -> bytes:
    return int(xxhash.xxh3_64_intdigest(data)).to_bytes(8, "little")


def encode_hello(hello: Hello) -> bytes:
    texts = b"".join(bytes([len(text)]) + text for text in (hello.cluster, hello.purpose, hello.reason))
    data = _HELLO.pack(_MAGIC, 1, _HELLO.size + len(texts) + 8, hello.step, hello.cause, 0, hello.node, 0) + texts
    return data + _check(data)


def take_hello(received: bytearray) -> Hello | None:
    """Removes a message from the front of `received`. Returns None if more bytes are needed."""
    if not _MAGIC.startswith(received[:8]):
        raise Malformed("it does not speak the lockstep protocol")
    if len(received) < _HELLO_START.size:
        return None
    _, version, size = _HELLO_START.unpack_from(received)
    if version != 1:
        raise Malformed(f"it speaks version {version} of the protocol, and this client version 1")
    if not _HELLO.size + 3 + 8 <= size <= 512:
        raise Malformed("its handshake is malformed")
    if len(received) < size:
        return None
    data = bytes(received[: size - 8])
    if _check(data) != received[size - 8 : size]:
        raise Malformed("its handshake has a wrong checksum")
    del received[:size]
    _, _, _, step, cause, _, node, _ = _HELLO.unpack_from(data)
    texts, rest = [], data[_HELLO.size :]
    for _ in range(3):
        if not rest or rest[0] >= len(rest):
            raise Malformed("its handshake is malformed")
        texts.append(rest[1 : 1 + rest[0]])
        rest = rest[1 + rest[0] :]
    return Hello(step, texts[0], texts[1], node, cause, texts[2])


def encode_frame(frame: Frame) -> bytes:
    header = _HEADER.pack(len(frame.payload), frame.kind, 0, 0, frame.id)
    return header + _check(header + _check(frame.payload)) + frame.payload


def take_frame(received: bytearray) -> Frame | None:
    """As take_hello()."""
    if len(received) < 24:
        return None
    length, kind, flags, _, frame_id = _HEADER.unpack_from(received)
    if length > MAX_PAYLOAD_BYTES or flags != 0:
        raise Malformed("a frame is too large, or has an unknown flag")
    if len(received) < 24 + length:
        return None
    payload = bytes(received[24 : 24 + length])
    if _check(bytes(received[:16]) + _check(payload)) != received[16:24]:
        raise Malformed("a frame has a wrong checksum")
    del received[: 24 + length]
    return Frame(kind, frame_id, payload)
