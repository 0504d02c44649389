"""The console's side of pairing, in which both peers prove that they know the code printed on the node."""

import asyncio

from msgspec import Struct

from standfast.console.http_errors import NodeError, RequestError
from standfast.console.nodes.connection import AgentAddress, ClientIdentity, NodeConnection, connect
from standfast.wire.management import pairing
from standfast.wire.management.ricci import PORT, Pair, Paired, Unpair

PAIR_S = 20.0  # a node delays its response after wrong codes


class PairedNode(Struct, frozen=True, kw_only=True):
    """A paired node, identified by its certificate fingerprint."""

    name: str
    address: AgentAddress
    fingerprint: str


def parse_address(text: str) -> AgentAddress:
    """Parse an agent's address: a host name or IP address with an optional port."""
    host, colon, port = text.strip().rpartition(":")
    if not colon or (":" in host and not host.endswith("]")):
        host, port = text.strip(), str(PORT)
    host = host.removeprefix("[").removesuffix("]")
    if not host or not host.isprintable() or " " in host or not port.isascii() or not port.isdecimal():
        raise RequestError(f'invalid address "{text}"; enter a host name or IP address', code="node-address")
    if not 0 < int(port) < 65536:
        raise RequestError(f'"{text}": the port must be between 1 and 65535', code="node-address")
    return AgentAddress(host, int(port))


async def pair(identity: ClientIdentity, address: AgentAddress, code: str) -> PairedNode:
    """Pair with a node and return its record; raises NodeError, RequestError."""
    typed = pairing.normalize_pairing_code(code)
    if not typed:
        raise RequestError(
            f'invalid pairing code "{code}"; run "standfast node pair" on the node to get one, such as K7QF-29XM',
            code="pairing-code",
        )
    if not pairing.can_derive_key(typed):
        raise RequestError(
            "a console in FIPS mode can pair only with nodes in FIPS mode; "
            'run "standfast console" on a machine without FIPS mode',
            code="pairing-fips",
        )
    connection = await connect(identity, address)
    try:
        key = await asyncio.to_thread(pairing.derive_shared_key, typed, connection.fingerprint)
        shown = Pair(pairing.compute_console_proof(key, identity.fingerprint), identity.name)
        paired = await connection.request(shown, Paired, PAIR_S)
        if not pairing.is_valid_proof(paired.proof, pairing.compute_node_proof(key, identity.fingerprint)):
            raise NodeError(
                f"{address.shown}: the peer failed to prove that it knows the pairing code and may be an "
                "impostor; check which machine has this address",
                code="node-impostor",
            )
        return PairedNode(name=paired.nodename, address=address, fingerprint=connection.fingerprint)
    finally:
        await connection.close()


async def unpair(identity: ClientIdentity, node: PairedNode) -> None:
    """Let the node forget this console; raises NodeError."""
    connection: NodeConnection = await connect(identity, node.address, node.fingerprint)
    try:
        async for _ in connection.stream_responses(Unpair(), PAIR_S):
            pass
    finally:
        await connection.close()
