"""A small console: Python's own ssl, the records of the wire, and one call after the other."""

import socket
import ssl
from collections.abc import Iterator
from pathlib import Path

from standfast.ricci.identity import load_or_create_identity
from standfast.wire.management.pairing import (
    compute_console_proof,
    compute_fingerprint,
    derive_shared_key,
    normalize_pairing_code,
)
from standfast.wire.management.ricci import (
    PROTOCOL_NAME,
    Answer,
    Call,
    CommandExited,
    Failure,
    Greeting,
    Output,
    Pair,
    Right,
    RunCommand,
    decode_answer,
    encode_call,
)

ALL = frozenset(Right)
WAIT_S_MAX = 60.0


def open_tls(port: int, identity: Path | None) -> ssl.SSLSocket:
    """Connect to an agent, with this key and certificate or without any."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE  # the code proves the node, and then its fingerprint
    if identity is not None:
        context.load_cert_chain(identity)
    context.set_alpn_protocols([PROTOCOL_NAME])
    connection = socket.create_connection(("127.0.0.1", port), timeout=WAIT_S_MAX)
    return context.wrap_socket(connection, suppress_ragged_eofs=True)


class Link:
    """One connection to an agent."""

    def __init__(self, identity: Path, port: int) -> None:
        own = load_or_create_identity(identity, "console")
        self._socket = open_tls(port, identity)
        self._lines = self._socket.makefile("rb")
        certificate = self._socket.getpeercert(binary_form=True)
        assert certificate is not None
        self.node = compute_fingerprint(certificate)
        self.own = own.fingerprint
        self.greeting = self.hear(Greeting)

    def __enter__(self) -> Link:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Go away, without a word."""
        self._lines.close()
        self._socket.close()

    def say(self, call: Call) -> None:
        """Send a call."""
        self.send(encode_call(call))

    def send(self, data: bytes) -> None:
        """Send anything."""
        self._socket.sendall(data)

    def hear[A](self, kind: type[A]) -> A:
        """Return the next answer, which has to be of this kind."""
        answer = decode_answer(self._lines.readline())
        assert isinstance(answer, kind), answer
        return answer

    @property
    def has_ended(self) -> bool:
        """Wait for the end of the connection; whether nothing came before it."""
        return self._lines.read() == b""

    def pair(self, code: str) -> Answer:
        """Show that we know the code."""
        key = derive_shared_key(normalize_pairing_code(code), self.node)
        self.say(Pair(compute_console_proof(key, self.own), "office"))
        return self.hear(object)  # type: ignore[return-value]

    def run(self, *arguments: str, stdin: str = "", rights: frozenset[Right] = ALL) -> tuple[str, int]:
        """Run a command to its end, and return what it printed, and its status."""
        self.say(RunCommand(arguments=arguments, stdin=stdin, user="anna", host="10.1.4.9", rights=rights))
        text = ""
        for answer in self._until_end():
            if isinstance(answer, CommandExited):
                return text, answer.status
            assert isinstance(answer, Output), answer
            text += answer.text
        raise AssertionError

    def refused(self, *arguments: str, rights: frozenset[Right] = ALL) -> str:
        """Return the code with which a command is refused."""
        self.say(RunCommand(arguments=arguments, user="anna", rights=rights))
        return self.hear(Failure).code

    def _until_end(self) -> Iterator[Answer]:
        while True:
            yield decode_answer(self._lines.readline())
