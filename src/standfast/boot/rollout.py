"""Reboots nodes into their selected image with the cluster's `standfast cluster rollout`, and verifies each image.

Each node gets a rollout of its own, so that a wrong image is noticed before the next node goes down. A rollback is the
same operation with an earlier image, so it first completes or cancels the rollout that the broken image has left.

Power is switched in one case only: that rollout has drained and rebooted the node, the node has not rejoined, it does
not respond, and its fence device reports it as on. Such a node runs no service, and nobody has switched it off.
"""

import asyncio
import shlex
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from standfast.boot import rollout_rules
from standfast.boot.node_ssh import ANSWER_S_MAX, SshResult, find_quorate_member, run_on_node
from standfast.boot.observation import load_stored_cluster, query_power
from standfast.boot.power import PowerAction, switch_node_power
from standfast.boot.running_nodes import fetch_cluster_status, query_node
from standfast.boot.server.boot_overview import format_rollback_command
from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import BootNode, Site
from standfast.boot.stages import FAILED, JOINED, STAGES, describe_boot_loop, is_boot_in_progress, read_boots
from standfast.command_line.previous_release import convert_standby_query
from standfast.decoding import UnreadableError
from standfast.errors import StandfastError
from standfast.linux.file_replacement import replace_file
from standfast.linux.files import read_file
from standfast.linux.waiting import pause
from standfast.wire.control.protocol import NodeStatus, Status
from standfast.wire.control.rollout import SETTLE_S, WAIT_S_MAX, Rollout, RolloutPhase, resolve_rollout_state
from standfast.wire.management import rolling_reboot
from standfast.wire.protocol_versions import SAFE_DEFAULTS_SINCE

POLL_S = 3.0
_SEE_STATUS = "For the next step, see: standfast boot status"


def find_running_image(paths: BootPaths, node: BootNode) -> int:
    """Return the number of the image that a node runs, or 0 if it is not known to be running. Raises OSError."""
    if running := query_node(paths, node):
        return running.image
    boots = read_boots(paths, node.name)
    return boots[-1].image if boots and boots[-1].last.word == JOINED else 0


def roll_out(
    paths: BootPaths,
    site: Site,
    named: Sequence[BootNode],
    report: Callable[[str], None],
    limit_s: float,
    *,
    force: bool = False,
) -> list[str]:
    """Reboot the outdated nodes among `named`, or among all if that is empty, and return their names.

    Raises StandfastError at the first node that does not return healthy, or OSError.
    """
    images = {node: find_running_image(paths, node) for node in named or site.nodes}
    reboots = {node: _NodeReboot(paths, site, node, report, limit_s, force) for node in site.nodes}
    outdated = [node for node, image in images.items() if image not in {0, site.get_next_boot_image(node)}]
    if not named:  # nodes with a broken image must be repaired before they receive the others' services
        outdated.sort(key=lambda node: -images[node])
    try:
        if (unfinished := _find_unfinished_rollout(paths, site)) is not None:
            last = site.node(unfinished.node)
            if last is not None and reboots[last].may_replace(unfinished):
                reboots[last].replace_rollout(unfinished, may_reboot=last in images)
            elif outdated:
                raise _make_error(
                    f"another rollout is at {unfinished.node}",
                    "To see it: standfast boot node login NODE -- standfast cluster rollout",
                )
        for node, image in images.items():
            if not image and not reboots[node].is_done:
                report(f"{node.name}: skipped; it is not running an image. {_SEE_STATUS}")
        for node in outdated:
            if not reboots[node].is_done:
                reboots[node].run()
    except StandfastError as failure:
        text, remedy = failure.problem, failure.remedy or _SEE_STATUS
        if unchanged := [node.name for node in outdated if not reboots[node].has_gone_down]:
            text += f". Not rebooted: {', '.join(unchanged)}"
        suspect = next((node for node in site.nodes if reboots[node].has_started), None)
        earlier = min((images[node] for node in outdated), default=0)
        if suspect is not None and 0 < earlier < site.get_next_boot_image(suspect):
            remedy = f"To roll back: {format_rollback_command(site, suspect, earlier)}"
        raise _make_error(f"{text}. {remedy}") from failure
    return [node.name for node in images if reboots[node].is_done]


def _find_unfinished_rollout(paths: BootPaths, site: Site) -> Rollout | None:
    if (member := find_quorate_member(paths, site)) is None:
        return None
    try:
        rollout = rolling_reboot.parse_rollout(run_on_node(paths, member, rolling_reboot.QUERY).output)
    except UnreadableError:  # the command has failed, and printed no JSON
        return None
    return None if rollout is None or rollout.is_over else rollout


class _NodeReboot(Struct, eq=False):
    """The reboot of one node. Its methods raise StandfastError, OSError."""

    _paths: BootPaths
    _site: Site
    _node: BootNode
    _report: Callable[[str], None]
    _limit_s: float
    _force: bool = False
    has_started: bool = False  # the image may be the cause of a failure
    has_gone_down: bool = False
    is_done: bool = False

    @property
    def _image(self) -> int:
        return self._site.get_next_boot_image(self._node)

    def run(self) -> None:
        """Drain and reboot the node. One that is down is skipped, because it gets the image when it boots."""
        (status, member), running = self._fetch_status(), query_node(self._paths, self._node)
        if member.name in rolling_reboot.list_rollout_nodes(status):
            self._start_rollout(status, member.name)
            self._follow_rollout(None)
        elif running is not None:
            self._reboot_directly(status, member, running.boot_id)
        elif member.online:
            raise _make_error(f"{member.name} does not respond")
        else:
            self._report(f"{member.name}: skipped; it is down. {_SEE_STATUS}")
            return
        self._verify_image()

    def may_replace(self, rollout: Rollout) -> bool:
        """Whether this node's unfinished rollout has stopped, or still waits for an image that is no longer selected."""
        if not rollout_rules.is_single_reboot(rollout):
            return False
        if rollout.stopped:
            return True
        file = Path(self._paths.last_reboot)
        name, _, image = (read_file(file) if file.exists() else b"").decode(errors="replace").partition(" ")
        return name == self._node.name and image != str(self._image)

    def replace_rollout(self, rollout: Rollout, *, may_reboot: bool) -> None:
        """Complete the node's unfinished rollout with the selected image if it got as far as the reboot, or cancel it."""
        (status, member), running = self._fetch_status(), query_node(self._paths, self._node)
        boot_id = running.boot_id if running else ""
        if not rollout_rules.has_gone_down(rollout, member, boot_id):
            self._cancel_rollout(rollout, member)
            return
        if not may_reboot:
            raise _make_error(
                f"the last rollout has left {member.name} in standby",
                "To complete it: standfast boot rollout",
            )
        self._report(f"{member.name}: completing the last rollout with image {self._image}")
        self._record_reboot()
        if running is not None and running.image != self._image:
            self._reboot_directly(status, member, boot_id)
        elif running is None and not member.online and self._reset_unless_off():
            self._await_return(status, member.name, boot_id)
        elif running is None:
            self._cancel_rollout(rollout, member)
            return
        self.has_started = self.has_gone_down = True
        self._run_on_peer(rolling_reboot.RESUME)  # this fails if the rollout has completed by itself
        self._follow_rollout(rollout)
        self._verify_image()

    def _cancel_rollout(self, rollout: Rollout, member: NodeStatus) -> None:
        commands: list[tuple[str, ...]] = [rolling_reboot.CANCEL]
        if (
            member.drained and rollout.phase is not RolloutPhase.WAITING
        ):  # otherwise the standby is an operator's
            commands.append(("standfast", "node", "unstandby", member.name, "--yes"))
        for command in commands:
            if (result := self._run_on_peer(command)).exit_code:
                raise _make_error(f"cannot cancel the last rollout: {result.error or result.output}")
        state = "had stopped" if rollout.stopped else "was waiting"
        self._report(f"cancelled the last rollout, which {state} at {member.name}")

    def _reset_unless_off(self) -> bool:
        """Make a node that has not returned from its reboot boot the selected image. Return whether it will."""
        name, cluster = self._node.name, load_stored_cluster(self._paths)
        is_on = query_power(self._paths, cluster, (name,), ANSWER_S_MAX).get(name.lower())
        boots = read_boots(self._paths, name)
        if is_on is False:
            self._report(
                f"{name} is powered off and stays off; to switch it on: standfast boot node on {name}"
            )
            return False
        if is_boot_in_progress(boots, time.time()) and boots[-1].image == self._image:
            return True
        if cluster is None or is_on is None:
            self._report(f"{name} has not returned, and no fence device reports its power; reset it manually")
            return True
        self._report(f"{name} has not returned from its reboot; switching it off and on")
        nodes = [node for node in cluster.nodes if node.name.lower() == name.lower()]
        for reason in asyncio.run(switch_node_power(self._paths, nodes, PowerAction.REBOOT)).values():
            if reason:
                raise _make_error(f"cannot reset {name}: {reason}")
        return True

    def _start_rollout(self, status: Status, name: str) -> None:
        query = rolling_reboot.build_drain_plan_command(name)
        if status.protocol < SAFE_DEFAULTS_SINCE:
            query = convert_standby_query(query)
        plan = self._run_on_peer(query).output
        if obstacle := rollout_rules.find_interrupted_service(
            status, name, rolling_reboot.parse_drain_plan(plan)
        ):
            raise _make_error(
                obstacle, f"To see why: standfast boot node login {self._node.name} -- standfast status"
            )
        self._record_reboot()
        command = rolling_reboot.build_start_command(status, (name,), (plan,), self._phase_limit_s)
        command += ("--force",) if self._force and rolling_reboot.parse_drain_plan(plan).losses else ()
        if (result := self._run_on_peer(command)).exit_code:
            raise _make_error(f"cannot reboot {name}: {result.error or result.output}")
        self._report(f"{name}: moving its services off, then booting image {self._image}")

    @property
    def _phase_limit_s(self) -> int:
        return int(min(max(self._limit_s, 2 * SETTLE_S), WAIT_S_MAX))

    def _follow_rollout(self, rollout: Rollout | None) -> None:
        """Report the cluster's rollout until it is done. `rollout` is its last known state, if it is an old one."""
        name, source, answered_s = self._node.name, self._find_peer(), time.monotonic()
        shown = rollout.told if rollout else 0
        for _ in self._poll_boot_stages():
            try:
                current = rolling_reboot.parse_rollout(
                    run_on_node(self._paths, source, rolling_reboot.QUERY).output
                )
            except UnreadableError:
                if time.monotonic() - answered_s > self._phase_limit_s:
                    raise _make_error("the cluster no longer responds") from None
                source = find_quorate_member(self._paths, self._site) or source
                continue
            rollout, answered_s = resolve_rollout_state(rollout, current), time.monotonic()
            self.has_gone_down |= rollout.phase not in {RolloutPhase.WAITING, RolloutPhase.EMPTYING}
            for line in rollout.list_lines_after(shown):
                self._report(f"{line.node}: {line.text}")
            shown = rollout.told
            if rollout.is_cancelled:
                raise _make_error(f"the rollout was cancelled at {name}")
            if rollout.stopped:
                raise _make_error(f"the rollout stopped at {name}: {rollout.stopped}")
            if rollout.is_over:
                return

    def _reboot_directly(self, before: Status, member: NodeStatus, boot_id: str) -> None:
        """Reboot a node that is already drained, or that a rollout cannot handle, and wait for it."""
        if obstacle := rollout_rules.find_direct_reboot_obstacle(before, member):
            raise _make_error(obstacle)
        result = run_on_node(self._paths, self._node, ("systemctl", "reboot"))  # its services move first
        if result.is_reached and result.exit_code:
            raise _make_error(f"cannot reboot {member.name}: {result.error or result.output}")
        self._report(f"{member.name}: rebooting into image {self._image}")
        self._await_return(before, member.name, boot_id)

    def _await_return(self, before: Status, name: str, boot_id: str) -> None:
        """Wait until the node has joined with another boot, and the services that were running are started."""
        self.has_gone_down = True
        wanted = {service.name for service in before.services or () if service.state == "started"}
        deadline_s = time.monotonic() + self._limit_s
        for _ in self._poll_boot_stages():
            running, down = query_node(self._paths, self._node), []
            now = (
                fetch_cluster_status(self._paths, self._site)
                if running and running.boot_id != boot_id
                else None
            )
            text = f"{name} has not rejoined the cluster after {self._limit_s:.0f} s"
            if now and any(node.manager and node.name == name for node in now.nodes):
                down = [row for row in now.services or () if row.name in wanted and row.state != "started"]
                if not down:
                    return
                text = ", ".join(f"{row.name} is {row.state}" for row in down)
            if time.monotonic() > deadline_s or any(row.state == "failed" for row in down):
                raise _make_error(text)

    def _poll_boot_stages(self) -> Iterator[None]:
        """Yield at the polling interval, reporting each stage of the node's new boot. Raises if the boot fails."""
        self.has_started, name, started_s, shown = True, self._node.name, time.time(), set[str]()
        while True:
            boots = read_boots(self._paths, name)
            for stage in boots[-1].stages if boots and boots[-1].stages[0].at >= started_s else ():
                self.has_gone_down = True
                text = f"{name} {STAGES[stage.word]}" + (f": {stage.text}" if stage.text else "")
                if stage.word == FAILED and stage is boots[-1].last:
                    raise _make_error(text)
                if stage.word not in shown:
                    shown.add(stage.word)
                    self._report(text)
            if loop := describe_boot_loop([boot for boot in boots if boot.stages[0].at >= started_s]):
                raise _make_error(f"{name} {loop}")
            yield
            pause(POLL_S)

    def _verify_image(self) -> None:
        Path(self._paths.last_reboot).unlink(missing_ok=True)
        if (booted := find_running_image(self._paths, self._node)) != self._image:
            raise _make_error(f"{self._node.name} came back with image {booted}, not {self._image}")
        self.is_done = True

    def _record_reboot(self) -> None:
        Path(self._paths.run_dir).mkdir(parents=True, exist_ok=True)
        replace_file(Path(self._paths.last_reboot), f"{self._node.name} {self._image}".encode())

    def _fetch_status(self) -> tuple[Status, NodeStatus]:
        """Return the cluster's status, preferably as another node sees it, and this node's line in it."""
        status = fetch_cluster_status(self._paths, self._list_peers()) or fetch_cluster_status(
            self._paths, self._site
        )
        if status is None:
            raise _make_error("the cluster has no quorum, or no node responds")
        if (member := rollout_rules.find_member(status, self._node.name)) is None:
            raise _make_error(f"{self._node.name} is not in the active cluster.conf")
        return status, member

    def _list_peers(self) -> Site:
        return replace(self._site, nodes=tuple(node for node in self._site.nodes if node != self._node))

    def _find_peer(self) -> BootNode:
        """Return another member, which stays up during the reboot. Without one, return the node itself."""
        return find_quorate_member(self._paths, self._list_peers()) or self._node

    def _run_on_peer(self, command: Sequence[str]) -> SshResult:
        return run_on_node(self._paths, self._find_peer(), (shlex.join(command),))


def _make_error(text: str, remedy: str = "") -> StandfastError:
    return StandfastError(text, remedy=remedy, code="boot-rollout")
