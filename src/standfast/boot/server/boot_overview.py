"""Summarizes the boot progress of every node, and recommends actions for waiting or failing nodes.

Pure.
"""

from collections.abc import Mapping, Sequence

from msgspec import Struct

from standfast.boot.site.settings import Site
from standfast.boot.stages import FAILED, JOINED, STAGES, BootProgress

LATE_S = 180.0  # a boot without progress for this long has stalled


class NodeBoot(Struct, frozen=True, kw_only=True):
    """One node's boot status. `since` is the Unix time of its last report, or 0 if there was none."""

    name: str
    stage: str  # a word of STAGES, "" for none yet
    says: str
    since: float
    took_s: float  # from its power-on to this stage
    image: int  # that it has booted, 0 for none
    next_image: int  # that it boots next


class ProgramState(Struct, frozen=True, kw_only=True):
    """One of the boot server's own programs, by its unit."""

    unit: str
    purpose: str
    runs: bool


class BootStatus(Struct, frozen=True, kw_only=True):
    """The output of `standfast boot status --json`. `unknown` has the MAC addresses of unlisted machines."""

    nodes: tuple[NodeBoot, ...] = ()
    unknown: tuple[str, ...] = ()
    programs: tuple[ProgramState, ...] = ()


def summarize_boots(
    site: Site, boots: Mapping[str, Sequence[BootProgress]], now: float
) -> tuple[NodeBoot, ...]:
    """Return a line for each node, in the order of the settings."""
    return tuple(
        _summarize_node_boot(site, name, boots.get(name, ()), now)
        for name in (node.name for node in site.nodes)
    )


def list_recommended_actions(status: BootStatus) -> tuple[str, ...]:
    """Return what is to be done, most urgent first."""
    lines, unknown = status.nodes, status.unknown
    said: list[str] = []
    if stopped := [program.unit for program in status.programs if not program.runs]:
        said.append(
            f"Machines cannot boot properly, because these are not running: {', '.join(stopped)}. Start "
            "them: standfast boot apply"
        )
    if any(not line.next_image for line in lines):
        said.append("There is no image yet: standfast boot image build")
    never = [line.name for line in lines if not line.stage and line.next_image]
    if never:
        said.append(
            f"Never booted from this server: {', '.join(never)}. If they are off, run: "
            f"standfast boot node on {' '.join(never)}"
        )
    older = [line.name for line in lines if line.stage == JOINED and line.image != line.next_image]
    if older:
        said.append(
            f"Not running the selected image: {', '.join(older)}. Reboot them: standfast boot rollout"
        )
    if unknown:
        said.append(
            f"Unlisted machines have requested an address: {', '.join(unknown)}. Add one: standfast boot "
            f"node add NAME --mac {unknown[0]}"
        )
    return tuple(said)


def compute_boot_time_spread_s(boots: Mapping[str, Sequence[BootProgress]]) -> float:
    """Return how far apart the slowest and the fastest boot were; a node that starts alone has to wait that long."""
    took = [
        stage.uptime_s
        for each in boots.values()
        for boot in each
        for stage in boot.stages
        if stage.word == JOINED
    ]
    return max(took) - min(took) if took else 0.0


def _summarize_node_boot(site: Site, name: str, boots: Sequence[BootProgress], now: float) -> NodeBoot:
    node = site.node(name)
    following = 0 if node is None else site.get_next_boot_image(node)
    if not boots:
        return NodeBoot(
            name=name,
            stage="",
            says="has not booted from this server",
            since=0.0,
            took_s=0.0,
            image=0,
            next_image=following,
        )
    boot = boots[-1]
    last = boot.last
    says = STAGES[last.word] + (f": {last.text}" if last.text else "")
    if last.word not in {JOINED, FAILED} and now - last.at > LATE_S:
        says += f", with no progress for {(now - last.at) / 60:.0f} minutes: check its console"
    return NodeBoot(
        name=name,
        stage=last.word,
        says=says,
        since=last.at,
        took_s=last.uptime_s,
        image=boot.image,
        next_image=following,
    )
