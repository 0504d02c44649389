"""Server-side TLS that accepts any self-signed client certificate and identifies the client by fingerprint.

Python's ssl module rejects such certificates before exposing them, hence pyOpenSSL
(docs/dev/decisions/client-certificates.md). This module
operates on bytes, not sockets.
"""

from collections.abc import Sequence

from OpenSSL import SSL

from standfast.errors import StandfastError
from standfast.ricci.identity import Identity

PIECE_BYTES = 16 * 1024  # what one record of TLS holds
HANDSHAKE_RECORD = 0x16  # with this byte each TLS connection begins


class NotTlsError(StandfastError):
    """The peer does not use TLS, uses an obsolete version or sent corrupt data. Close the connection."""


def server_context(identity: Identity, protocols: Sequence[str]) -> SSL.Context:
    """Create the TLS context for all connections. `protocols` lists the ALPN names in order of preference."""
    context = SSL.Context(SSL.TLS_SERVER_METHOD)
    context.set_min_proto_version(SSL.TLS1_2_VERSION)
    context.set_options(SSL.OP_NO_RENEGOTIATION | SSL.OP_NO_TICKET | SSL.OP_NO_COMPRESSION)
    context.set_session_cache_mode(SSL.SESS_CACHE_OFF)  # each connection shows its certificate
    context.use_privatekey(identity.key)
    context.use_certificate(identity.certificate)
    context.set_verify(SSL.VERIFY_PEER, lambda *_: True)
    known = [name.encode() for name in protocols]

    def select(_: SSL.Connection, offered: list[bytes]) -> bytes | SSL._NoOverlappingProtocols:
        return next((name for name in known if name in offered), SSL.NO_OVERLAPPING_PROTOCOLS)

    context.set_alpn_select_callback(select)
    return context


class TlsServer:
    """The TLS state of one connection, which converts between ciphertext and plaintext."""

    def __init__(self, context: SSL.Context) -> None:
        self._tls = SSL.Connection(context, None)
        self._tls.set_accept_state()
        self.is_open = False  # the handshake is over
        self.has_ended = False  # the client has sent close_notify

    @property
    def certificate(self) -> bytes | None:
        """The client's certificate (DER), None where it showed none."""
        found = self._tls.get_peer_certificate(as_cryptography=True)
        if found is None:
            return None
        from cryptography.hazmat.primitives.serialization import Encoding

        return found.public_bytes(Encoding.DER)

    @property
    def protocol(self) -> str:
        """The protocol negotiated by ALPN, or ""."""
        return self._tls.get_alpn_proto_negotiated().decode("latin-1")

    def decrypt(self, data: bytes) -> bytes:
        """Decrypt received bytes and return the plaintext. Raises NotTlsError."""
        said = bytearray()
        rest = memoryview(data)
        while True:
            try:
                if rest:
                    rest = rest[self._tls.bio_write(bytes(rest)) :]
                if not self.is_open:
                    self._tls.do_handshake()
                    self.is_open = True
                said += self._tls.recv(PIECE_BYTES)
            except SSL.WantReadError:
                if not rest:
                    return bytes(said)
            except SSL.ZeroReturnError:
                self.has_ended = True
                return bytes(said)
            except SSL.Error as failure:
                raise _make_tls_error(failure) from failure

    def encrypt(self, data: bytes) -> None:
        """Encrypt data and queue it for sending. Raises NotTlsError."""
        rest = memoryview(data)
        try:
            while rest:
                rest = rest[self._tls.send(rest[:PIECE_BYTES]) :]
        except SSL.Error as failure:
            raise _make_tls_error(failure) from failure

    def shut_down(self) -> None:
        """Signal the end of the TLS stream to the peer."""
        if self.is_open:
            try:
                self._tls.shutdown()
            except SSL.Error:
                return  # it is over anyway

    def read_outgoing(self) -> bytes:
        """Return the encrypted bytes that are waiting to be sent."""
        found = bytearray()
        while True:
            try:
                found += self._tls.bio_read(PIECE_BYTES)
            except SSL.WantReadError:
                return bytes(found)


def _make_tls_error(failure: SSL.Error) -> NotTlsError:
    reasons = failure.args[0] if failure.args and isinstance(failure.args[0], list) else ()
    text = ", ".join(str(reason[-1]) for reason in reasons) or "the connection was closed"
    return NotTlsError(
        f"TLS failed with this client: {text}; TLS 1.2 or newer is required", code="ricci-no-tls"
    )
