"""Connects the legacy ricci and modclusterd protocols to the agent and its ports."""

import asyncio
import platform
from collections.abc import Mapping
from pathlib import Path
from random import Random

from standfast.ricci.connection import Client, Connection
from standfast.ricci.old.batches import BatchRunner
from standfast.ricci.old.client_connection import LegacyConnection, NodeContext
from standfast.ricci.old.cluster_module import ClusterModule
from standfast.ricci.old.document import HostInfo, serialize_document
from standfast.ricci.old.log_module import LogModule
from standfast.ricci.old.machine import LocalMachine
from standfast.ricci.old.reboot_rpm_modules import reboot_module, rpm_module
from standfast.ricci.old.service_module import ServiceModule
from standfast.ricci.pairing_code import ActivePairingCode
from standfast.ricci.session import AgentContext
from standfast.wire.control.protocol import Failure
from standfast.wire.management.pairing import (
    can_derive_key,
    derive_shared_key,
    is_valid_proof,
    normalize_pairing_code,
)

ASKED_S = 30.0  # timeout for a request on the status port
LIBVIRT = Path("/run/libvirt/libvirt-sock")  # with it, the node can run virtual machines
LIKE = "like Red Hat 6.2 (Santiago)"  # luci chooses its features by this release name
_QUESTION = b"GET"


class LegacyProtocols:
    """Serves legacy clients over the ricci and modclusterd protocols."""

    def __init__(
        self,
        agent: AgentContext,
        fingerprint: str,
        environ: Mapping[str, str],
        tasks: asyncio.TaskGroup,
        *,
        tells_cluster: bool,
    ) -> None:
        """`fingerprint` is the agent's own. With `tells_cluster`, unpaired clients also see the cluster name."""
        self._agent = agent
        self._fingerprint = fingerprint
        self._tells_cluster = tells_cluster
        machine = LocalMachine(environ)
        self._cluster = ClusterModule(machine)
        modules = {
            "cluster": self._cluster.functions,
            "log": LogModule(machine).functions,
            "reboot": reboot_module(machine),
            "rpm": rpm_module(),
            "service": ServiceModule(machine).functions,
        }
        self._batches = BatchRunner(agent.place.state_dir / "ricci" / "batches", modules, Random(), tasks)
        self._node = NodeContext(host=self._build_host_info, batches=self._batches, machine=machine)

    def resume(self) -> None:
        """Resume the batches that were unfinished when ricci last stopped."""
        self._batches.resume()

    async def serve_ricci(self, client: Client, connection: Connection, begun: bytes) -> None:
        """Serve the legacy ricci protocol until the connection closes. Connection errors propagate."""
        if client.is_paired:
            self._agent.consoles.record_use(client.fingerprint)
        known = PairingCodeClient(client, self._agent, self._fingerprint)
        await LegacyConnection(self._node, known, connection, begun).run()

    async def serve_modclusterd(self, client: Client, connection: Connection, begun: bytes) -> None:
        """Serve the modclusterd protocol: respond to "GET" with the cluster status if the client is paired."""
        async with asyncio.timeout(ASKED_S):
            while client.is_paired and _QUESTION.startswith(begun) and begun != _QUESTION:
                said = await connection.receive(None)
                if not said:
                    return
                begun += said
        if client.is_paired and begun.strip() == _QUESTION:
            await connection.send(serialize_document(await self._cluster.status()) + b"\n")

    def _build_host_info(self) -> HostInfo:
        conf = self._cluster.conf
        return HostInfo(
            name=self._agent.own().nodename,
            cluster="" if conf is None else conf.get("name"),
            alias="" if conf is None else conf.get("alias").strip(),
            system=_describe_os(),
            has_guests=LIBVIRT.exists(),
            tells_cluster=self._tells_cluster,
        )


class PairingCodeClient:
    """A legacy client, which pairs by sending the pairing code in place of a password."""

    def __init__(self, client: Client, agent: AgentContext, fingerprint: str) -> None:
        self.certificate = client.certificate
        self.name = f"a legacy client at {client.address}"
        self._client = client
        self._agent = agent
        self._fingerprint = fingerprint

    @property
    def is_paired(self) -> bool:
        """Whether the client is currently paired. A pairing can be revoked at any time."""
        return self._client.is_paired

    def unpair(self) -> None:
        """Revoke the client's pairing. Raises OSError."""
        self._client.unpair()

    async def pair_with_code(self, code: str) -> bool:
        """Pair the client if `code` is the active pairing code. Raises OSError."""

        def is_known(opened: ActivePairingCode) -> bool:
            typed = normalize_pairing_code(code)
            if not can_derive_key(typed):
                return False
            key = derive_shared_key(typed, self._fingerprint)
            return is_valid_proof(key.hex(), opened.key.hex())

        agent = self._agent
        found = await agent.guesses.pair(self._client, self.name, is_known, agent.code, agent.consoles)
        return not isinstance(found, Failure)


def _describe_os() -> str:
    try:
        name = platform.freedesktop_os_release()["PRETTY_NAME"]
    except OSError:
        name = platform.system()
    return f"{name}, {LIKE}"
