"""Reboots nodes into a new image with the cluster's `standfast cluster rollout`, and verifies the image that each one boots.

Each node gets a rollout of its own, so that a wrong image is noticed before the next node goes down.
"""

import shlex
import time
from collections.abc import Callable, Iterator, Sequence

from msgspec import Struct
from msgspec.structs import replace

from standfast.boot.node_ssh import find_quorate_member, run_on_node
from standfast.boot.running_nodes import fetch_cluster_status, query_node
from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import BootNode, Site
from standfast.boot.stages import FAILED, JOINED, STAGES, read_boots
from standfast.decoding import UnreadableError
from standfast.errors import StandfastError
from standfast.linux.waiting import pause
from standfast.wire.control.protocol import Status
from standfast.wire.control.rollout import RESUME_HINT, SETTLE_S, WAIT_S_MAX, resolve_rollout_state
from standfast.wire.management import rolling_reboot

POLL_S = 3.0


def list_outdated_nodes(
    paths: BootPaths, site: Site, nodes: Sequence[BootNode], report: Callable[[str], None]
) -> tuple[BootNode, ...]:
    """Return the nodes whose running image differs from the one they would boot next. Raises OSError.

    Nodes whose image is unknown are reported and left out.
    """
    outdated = []
    for node in nodes:
        if not (image := find_running_image(paths, node)):
            report(f"{node.name}: skipped; it does not respond over SSH or did not boot from an image")
        elif image != site.get_next_boot_image(node):
            outdated.append(node)
    return tuple(outdated)


def find_running_image(paths: BootPaths, node: BootNode) -> int:
    """Return the number of the image that a node runs, or 0 if it is not known to be running. Raises OSError."""
    if running := query_node(paths, node):
        return running.image
    boots = read_boots(paths, node.name)
    return boots[-1].image if boots and boots[-1].last.word == JOINED else 0


def roll_out(
    paths: BootPaths, site: Site, nodes: Sequence[BootNode], report: Callable[[str], None], limit_s: float
) -> None:
    """Reboot the nodes in order. Raises StandfastError at the first that does not return healthy, or OSError."""
    for number, node in enumerate(nodes):
        reboot = _NodeReboot(paths, site, node, report, limit_s)
        try:
            reboot.run()
        except StandfastError as failure:
            text = str(failure)
            if unchanged := nodes[number + reboot.has_started :]:
                text += f". Not rebooted: {', '.join(one.name for one in unchanged)}"
            if reboot.has_started:
                text += ". To roll back: standfast boot image use NUMBER, "
                text += f"then standfast boot node reboot --force {node.name}"
            raise _make_error(f"{text}. To retry: standfast boot rollout") from failure


class _NodeReboot(Struct, eq=False):
    """The reboot of one node. Its methods raise StandfastError."""

    _paths: BootPaths
    _site: Site
    _node: BootNode
    _report: Callable[[str], None]
    _limit_s: float
    has_started: bool = False

    def run(self) -> None:
        node, image = self._node, self._site.get_next_boot_image(self._node)
        status, running = fetch_cluster_status(self._paths, self._site), query_node(self._paths, node)
        if status is None:
            raise _make_error("the cluster has no quorum, or no node responds")
        if running is None:
            raise _make_error(f"{node.name} does not respond")
        name = next((one.name for one in status.nodes if one.name.lower() == node.name.lower()), node.name)
        if name in rolling_reboot.list_rollout_nodes(status):
            self._run_rollout(status, name)
        else:
            self._reboot_directly(status, name, running.boot_id)
        if (booted := find_running_image(self._paths, node)) != image:
            raise _make_error(f"{node.name} came back with image {booted}, not {image}")

    def _run_rollout(self, status: Status, name: str) -> None:
        plan = run_on_node(
            self._paths, self._node, (shlex.join(rolling_reboot.build_drain_plan_command(name)),)
        )
        limit_s = int(min(max(self._limit_s, 2 * SETTLE_S), WAIT_S_MAX))
        peers = replace(self._site, nodes=tuple(one for one in self._site.nodes if one != self._node))
        source, rollout, shown = find_quorate_member(self._paths, peers) or self._node, None, 0
        command = rolling_reboot.build_start_command(status, (name,), (plan.output,), limit_s)
        if (result := run_on_node(self._paths, source, (shlex.join(command),))).exit_code:
            raise _make_error(f"cannot reboot {name}: {result.error or result.output}")
        answered_s = time.monotonic()
        for _ in self._poll_boot_stages():
            try:
                current = rolling_reboot.parse_rollout(
                    run_on_node(self._paths, source, rolling_reboot.QUERY).output
                )
            except UnreadableError:
                if time.monotonic() - answered_s > limit_s:
                    raise _make_error("the cluster no longer responds") from None
                source = find_quorate_member(self._paths, self._site) or source
                continue
            rollout, answered_s = resolve_rollout_state(rollout, current), time.monotonic()
            for line in rollout.list_lines_after(shown):
                self._report(f"{line.node}: {line.text}")
            shown = rollout.told
            if rollout.is_cancelled:
                raise _make_error(f"the rollout was cancelled at {name}")
            if rollout.stopped:
                raise _make_error(f"the rollout stopped at {name}: {rollout.stopped}. {RESUME_HINT}")
            if rollout.is_over:
                return

    def _reboot_directly(self, before: Status, name: str, boot_id: str) -> None:
        """Reboot a node that a rollout cannot handle, and wait for it and for the services that were running."""
        votes = sum(one.membership.votes for one in before.nodes if one.online and one.name == name)
        if (
            (election := before.election)
            and len(before.nodes) > 1
            and election.total_votes - votes < election.quorum
        ):
            raise _make_error(f"without {name} the cluster would have no quorum; start the missing nodes")
        result = run_on_node(self._paths, self._node, ("systemctl", "reboot"))  # its services move first
        if result.is_reached and result.exit_code:
            raise _make_error(f"cannot reboot {name}: {result.error or result.output}")
        wanted = {one.name for one in before.services or () if one.state == "started"}
        deadline_s = time.monotonic() + self._limit_s
        for _ in self._poll_boot_stages():
            running, down = query_node(self._paths, self._node), []
            now = (
                fetch_cluster_status(self._paths, self._site)
                if running and running.boot_id != boot_id
                else None
            )
            text = f"{name} has not rejoined the cluster after {self._limit_s:.0f} s; check its console"
            if now and any(one.manager and one.name == name for one in now.nodes):
                down = [one for one in now.services or () if one.name in wanted and one.state != "started"]
                if not down:
                    return
                text = (
                    ", ".join(f"{one.name} is {one.state}" for one in down)
                    + "; see on a node: standfast status"
                )
            if time.monotonic() > deadline_s or any(one.state == "failed" for one in down):
                raise _make_error(text)

    def _poll_boot_stages(self) -> Iterator[None]:
        """Yield at the polling interval, reporting each stage of the node's new boot. Raises if the boot fails."""
        self.has_started, name, started_s, shown = True, self._node.name, time.time(), set[str]()
        self._report(
            f"{name}: moving its services off, then booting image {self._site.get_next_boot_image(self._node)}"
        )
        while True:
            boots = read_boots(self._paths, name)
            for stage in boots[-1].stages if boots and boots[-1].stages[0].at >= started_s else ():
                text = f"{name} {STAGES[stage.word]}" + (f": {stage.text}" if stage.text else "")
                if stage.word == FAILED and stage is boots[-1].last:
                    raise _make_error(text)
                if stage.word not in shown:
                    shown.add(stage.word)
                    self._report(text)
            yield
            pause(POLL_S)


def _make_error(text: str) -> StandfastError:
    return StandfastError(text, code="boot-rollout")
