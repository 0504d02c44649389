"""The legacy ricci module "cluster", which manages configuration, services and nodes through Standfast commands.

Pure.
"""

import asyncio
import time
from functools import partial
from pathlib import Path

from standfast.conf.checks.findings import Level
from standfast.conf.load import load
from standfast.conf.nodes import read_config_version
from standfast.conf.syntax.document import Document, Element
from standfast.conf.syntax.parse import BYTES_MAX
from standfast.conf.syntax.write import render_canonical_xml
from standfast.decoding import UnreadableError
from standfast.ids import InstanceKind, get_instance_kind
from standfast.linux.file_replacement import remove_file, replace_file
from standfast.linux.files import read_file
from standfast.linux.systemd import DAEMON_UNIT
from standfast.node.files.cluster_conf import write_config
from standfast.ricci.old import call, fence_xvm_key
from standfast.ricci.old.document import Tag
from standfast.ricci.old.machine import Machine, query_cluster_status, run_checked
from standfast.ricci.old.service_commands import ServiceAction, build_action_commands, find_service
from standfast.ricci.old.status_document import status_document
from standfast.ricci.old.xml_reader import parse
from standfast.wire.control.status_rows import list_all_rows

QUORUM_S = 45  # a node that starts alone waits so long for quorum, as cman did
NO_NODES = "I14"  # a finding that a new cluster begins with: ccs --createcluster writes it so


def serialize_cluster_conf(conf: Tag) -> str:
    """Serialize the configuration as cluster.conf text."""
    return render_canonical_xml(Document(root=_convert_tag_to_element(conf)))


def get_config_version(conf: Tag) -> int:
    """Return the configuration's config_version, or 0 if it has none."""
    return read_config_version(conf.get("config_version")) or 0


def find_rejection_reason(conf: Tag, before: bytes) -> str:
    """Return why `conf` must be rejected, or "" if it is acceptable. `before` is the current file, or b"".

    Errors that the current file already has are ignored, so that they can be fixed one at a time.
    """
    if conf.name != "cluster":
        return "invalid cluster.conf: no cluster tag"
    if not conf.get("name"):
        return "invalid cluster.conf: no cluster name attribute"
    if not get_config_version(conf):
        return "invalid cluster.conf: no config_version attribute"
    known = {finding.text for finding in load("", before).findings} if before else set()
    loaded = load("cluster.conf", serialize_cluster_conf(conf).encode())
    errors = (
        line
        for line, finding in zip(loaded.lines, loaded.findings, strict=True)
        if finding.level is not Level.WARNING and finding.code != NO_NODES and finding.text not in known
    )
    return next(errors, "")


def _convert_tag_to_element(tag: Tag) -> Element:
    return Element(
        name=tag.name,
        attributes=tuple(tag.attributes.items()),
        children=tuple(map(_convert_tag_to_element, tag.children)),
    )


class ClusterModule:
    """Implements the functions of the "cluster" module and serializes their configuration changes."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._conf = Path(machine.paths.cluster_conf)
        self._key = self._conf.with_name("fence_xvm.key")
        self._turn = asyncio.Lock()  # luci sends a file and its activation in two batches at once
        self.functions: call.Functions = {
            "get_cluster.conf": self._get_conf,
            "get_cluster_schema": self._get_schema,
            "set_cluster.conf": self._set_conf,
            "set_cluster_version": self._set_version,
            "status": self._status,
            "start_service": partial(self._operate_service, ServiceAction.START),
            "stop_service": partial(self._operate_service, ServiceAction.STOP),
            "restart_service": partial(self._operate_service, ServiceAction.RESTART),
            "migrate_service": partial(self._operate_service, ServiceAction.MIGRATE),
            "start_node": self._start_node,
            "stop_node": self._stop_node,
            "fence_node": self._fence_node,
            "virt_guest": self._detect_virtual_machine,
            "get_xvm_key": self._get_fence_xvm_key,
            "set_xvm_key": self._set_fence_xvm_key,
            "delete_xvm_key": self._delete_fence_xvm_key,
            "generate_xvm_key": self._generate_fence_xvm_key,
        }

    @property
    def conf(self) -> Tag | None:
        """This node's cluster.conf, None where there is none that can be read."""
        try:
            return self._read_conf()
        except call.FunctionError, OSError:
            return None

    async def status(self) -> Tag:
        """Return modclusterd's document."""
        return status_document(
            self.conf, await query_cluster_status(self._machine), int(time.clock_gettime(time.CLOCK_BOOTTIME))
        )

    async def _status(self, _: call.Arguments) -> tuple[Tag, ...]:
        return (call.build_xml_variable("status", await self.status()),)

    async def _get_conf(self, _: call.Arguments) -> tuple[Tag, ...]:
        return (call.build_xml_variable("cluster.conf", self._read_conf()),)

    async def _get_schema(self, _: call.Arguments) -> tuple[Tag, ...]:
        """Return the schema with which `ccs` validates a configuration before sending it."""
        schema = await run_checked(self._machine, "ccs", "--getschema")
        return (call.build_xml_variable("schema", parse(schema.encode())),)

    async def _set_conf(self, arguments: call.Arguments) -> tuple[Tag, ...]:
        conf, propagate = (
            arguments.get_element("cluster.conf"),
            arguments.get_boolean("propagate", default=False),
        )
        async with self._turn:
            before = self._conf_bytes()
            if why := find_rejection_reason(conf, before):
                raise call.FunctionError(why)
            status = await query_cluster_status(self._machine)
            if status is not None and get_config_version(conf) <= status.config_version:
                if before and parse(before) == conf:
                    return ()
                why = (
                    f"config_version is {get_config_version(conf)}, but version {status.config_version} is active; "
                    "use a higher number"
                )
                raise call.FunctionError(why)
            if status is not None and propagate:
                await self._activate_config(serialize_cluster_conf(conf))
                return ()
            self._conf.parent.mkdir(parents=True, exist_ok=True)
            if why := write_config(
                self._conf, serialize_cluster_conf(conf), get_config_version(conf), "ricci"
            ):
                raise call.FunctionError(why)
        return ()

    async def _activate_config(self, document: str) -> None:
        """Activate a configuration on all nodes or on none."""
        proposed = Path(self._machine.paths.run_dir, "cluster.conf.from-ricci")
        replace_file(proposed, document.encode())
        try:
            await run_checked(self._machine, "ccs_tool", "update", str(proposed))
        finally:
            remove_file(proposed)

    async def _set_version(self, arguments: call.Arguments) -> tuple[Tag, ...]:
        version = arguments.get_int("version")
        if version < 1:
            raise call.FunctionError(f"invalid version number provided: {version}")
        async with self._turn:
            try:
                await run_checked(self._machine, "cman_tool", "version", "-r", str(version))
            except call.FunctionError:
                # luci asks all nodes at once, and one of them is enough: the others have lost the race.
                status = await query_cluster_status(self._machine)
                if status is None or status.config_version != version:
                    raise
        return ()

    async def _operate_service(self, wish: ServiceAction, arguments: call.Arguments) -> tuple[Tag, ...]:
        name = arguments.get_string("servicename")
        node = arguments.get_string("nodename") if arguments.has("nodename") else ""
        status = await query_cluster_status(self._machine)
        if status is None or status.services is None:
            why = (
                "the cluster is not running on this node; start it" if status is None else status.unavailable
            )
            raise call.FunctionError(f"{name}: {why}")
        service = find_service(name, list_all_rows(status))
        if service is None or (
            wish is ServiceAction.MIGRATE and get_instance_kind(service.name) is not InstanceKind.VM
        ):
            kind = "virtual machine" if wish is ServiceAction.MIGRATE else "cluster"
            raise call.FunctionError(f"{name}: no such {kind} service")
        if node and not any(known.name.lower() == node.lower() and known.manager for known in status.nodes):
            raise call.FunctionError(f"Node {node} is unable to run cluster services; start it first")
        for command in build_action_commands(wish, service, node):
            await run_checked(self._machine, *command)
        return ()

    async def _start_node(self, arguments: call.Arguments) -> tuple[Tag, ...]:
        enables = arguments.get_boolean("enable_services", default=True)
        all_start = arguments.get_boolean("cluster_startup", default=False)
        waits = ("--no-wait",) if all_start else ("--wait-quorum", str(QUORUM_S))
        await run_checked(self._machine, "standfast", "node", "start", "--json", *waits)
        if enables:
            await self._set_start_at_boot("enable")
        return ()

    async def _stop_node(self, arguments: call.Arguments) -> tuple[Tag, ...]:
        disables = arguments.get_boolean("disable_services", default=True)
        purges = arguments.get_boolean("purge_conf", default=False)
        # Differs from ricci: with cluster_shutdown no service is disabled first, since it would stay so after the next
        # start. Nodes that leave at the same time do not hand their services to each other.
        alone = () if arguments.get_boolean("cluster_shutdown", default=False) else ("--remove",)
        await run_checked(self._machine, "standfast", "node", "stop", "--no-check", "--json", *alone)
        if disables:
            await self._set_start_at_boot("disable")
        if purges:
            async with self._turn:
                if self._conf.exists():
                    self._conf.replace(self._conf.with_name(f"{self._conf.name}.old"))
        return ()

    async def _fence_node(self, arguments: call.Arguments) -> tuple[Tag, ...]:
        await run_checked(self._machine, "fence_node", arguments.get_string("nodename"))
        return ()

    async def _detect_virtual_machine(self, _: call.Arguments) -> tuple[Tag, ...]:
        found = await self._machine.run(("systemd-detect-virt", "--vm"))
        kind = found.output.strip() if found.status == 0 else ""
        return call.build_string_variable("kind", kind), call.build_boolean_variable(
            "virt_guest", value=bool(kind)
        )

    async def _get_fence_xvm_key(self, _: call.Arguments) -> tuple[Tag, ...]:
        return (call.build_string_variable("key_base64", fence_xvm_key.read_key(self._key)),)

    async def _set_fence_xvm_key(self, arguments: call.Arguments) -> tuple[Tag, ...]:
        fence_xvm_key.write_key(self._key, arguments.get_string("key_base64"))
        return ()

    async def _delete_fence_xvm_key(self, _: call.Arguments) -> tuple[Tag, ...]:
        remove_file(self._key)
        return ()

    async def _generate_fence_xvm_key(self, arguments: call.Arguments) -> tuple[Tag, ...]:
        size = arguments.get_int("size") if arguments.has("size") else fence_xvm_key.SIZE_MAX
        fence_xvm_key.make_key(self._key, size)
        return ()

    async def _set_start_at_boot(self, word: str) -> None:
        """Enable or disable starting the node at boot. Without systemd, this is left to the administrator."""
        await self._machine.run(("systemctl", word, DAEMON_UNIT))

    def _read_conf(self) -> Tag | None:
        """Return the file, None where there is none. Raises FunctionError."""
        data = self._conf_bytes()
        try:
            return parse(data) if data else None
        except UnreadableError as error:
            raise call.FunctionError(f"{self._conf}: {error}") from error

    def _conf_bytes(self) -> bytes:
        try:
            return read_file(self._conf, BYTES_MAX)
        except FileNotFoundError:
            return b""
