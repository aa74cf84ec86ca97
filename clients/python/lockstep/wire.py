"""The bytes of handshakes and frames (docs/formats.md, "Frames"). No I/O."""

import struct
from dataclasses import dataclass

import xxhash

type Bytes = bytes | memoryview
type Pieces = bytes | tuple[bytes, ...]  # each layer adds its prefix without copying the rest

MAX_PAYLOAD_BYTES = 16 << 20
HEADER_BYTES = 24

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
    payload: Bytes = b""


def pieces_of(data: Pieces) -> tuple[bytes, ...]:
    return data if isinstance(data, tuple) else (data,)


def _check(*pieces: Bytes) -> bytes:
    if len(pieces) == 1:
        return int(xxhash.xxh3_64_intdigest(pieces[0])).to_bytes(8, "little")
    state = xxhash.xxh3_64()
    for each in pieces:
        state.update(each)
    return int(state.intdigest()).to_bytes(8, "little")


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


def encode_header(kind: int, frame_id: int, *payload: Bytes) -> bytes:
    header = _HEADER.pack(sum(map(len, payload)), kind, 0, 0, frame_id)
    return header + _check(header, _check(*payload))


def encode_frame(frame: Frame) -> bytes:
    return encode_header(frame.kind, frame.id, frame.payload) + frame.payload


def frame_size(received: bytearray) -> int:
    """The bytes that the first frame needs, as far as they are known."""
    if len(received) < HEADER_BYTES:
        return HEADER_BYTES
    length, _, flags, _, _ = _HEADER.unpack_from(received)
    if length > MAX_PAYLOAD_BYTES or flags != 0:
        raise Malformed("a frame is too large, or has an unknown flag")
    return HEADER_BYTES + int(length)


def decode_frame(whole: Bytes) -> Frame:
    _, kind, _, _, frame_id = _HEADER.unpack_from(whole)
    payload = whole[HEADER_BYTES:]
    if _check(whole[: _HEADER.size], _check(payload)) != whole[_HEADER.size : HEADER_BYTES]:
        raise Malformed("a frame has a wrong checksum")
    return Frame(kind, frame_id, payload)


def take_frame(received: bytearray) -> Frame | None:
    """As take_hello()."""
    size = frame_size(received)
    if len(received) < size:
        return None
    frame = decode_frame(bytes(received[:size]))
    del received[:size]
    return frame
