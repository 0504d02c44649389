"""standfast replay --conf: describes the first decision that would differ with another cluster.conf."""

from collections.abc import Sequence
from pathlib import Path
from typing import TextIO

from msgspec import json

from standfast.cluster.explanation.decision_text import describe_decision
from standfast.cluster.forecast import replay_divergence
from standfast.cluster.proposal import Proposal
from standfast.cluster.state import ClusterState
from standfast.conf.load import load
from standfast.conf.model import Cluster
from standfast.conf.redact import HIDDEN
from standfast.conf.syntax.parse import BYTES_MAX
from standfast.errors import ConfError
from standfast.linux.files import read_file
from standfast.replay.player import Player
from standfast.replay.times import render_time
from standfast.text import replace_unprintable


def read_alternative_config(path: Path) -> Cluster:
    """Read the alternative configuration. Raises ConfError, with one line per error."""
    try:
        data = read_file(path, BYTES_MAX)
    except OSError as failure:
        text = f"{path}: {failure.strerror or failure}; specify a cluster.conf file"
        raise ConfError(text, code="conf-unreadable") from failure
    # Accept redacted passwords, which validation would reject: no decision depends on them.
    # The replacement is long enough for CHAP.
    loaded = load(str(path), data.replace(f'"{HIDDEN}"'.encode(), b'"hidden-password"'))
    if loaded.cluster is None:
        text = "\n".join((*loaded.lines, f"cannot compare: {path} has errors"))
        raise ConfError(text, code="conf-invalid")
    return loaded.cluster


def compare_configurations(player: Player, conf: Path, other: Cluster, out: TextIO, *, as_json: bool) -> None:
    """Replay the recording with both configurations and print where they diverge."""
    twin, recorded = replay_divergence.AlternativeConfigReplay(config=other), None
    for played in player.play():
        twin = replay_divergence.compare_replay_step(twin, played)
        recorded = played.after.session.config
        if twin.difference is not None:
            break
    notes = () if recorded is None else replay_divergence.list_unreplayable_config_diffs(recorded, other)
    if as_json:
        out.write(_render_comparison_json(twin, notes))
        return
    if (found := twin.difference) is not None:
        out.write(f"{render_time(found.wall_ms)}  first decision that differs:\n")
        again = "" if found.again_ms is None else f"; next evaluation at {render_time(found.again_ms)}"
        if (quorum := found.quorum) is None:
            out.writelines(_format_decisions("as recorded", found.recorded, found.state))
            out.writelines(_format_decisions(f"with {conf.name}", found.other, found.state, again))
        else:
            names = replace_unprintable(", ".join(map(found.state.name_of, quorum.part)))
            out.write(f"  as recorded: {_describe_quorum(quorum.recorded)} ({names})\n")
            out.write(f"  with {conf.name}: {_describe_quorum(quorum.other)} ({names})\n")
    elif player.moments:
        out.write(f"no decision differs with {conf.name}\n")
    span = f"{render_time(player.began_ms)} to {render_time(player.now_ms)}"
    out.write(f"\nCompared: {twin.decisions} decisions about nodes and services, from {span}.\n")
    out.write("Node and agent behavior and timing are taken from the recording.\n")
    out.writelines(f"- {replace_unprintable(note)}\n" for note in notes)


def _describe_quorum(quorate: bool) -> str:
    return "quorum" if quorate else "no quorum, so services stop"


def _format_decisions(
    title: str, proposals: Sequence[Proposal], state: ClusterState, again: str = ""
) -> list[str]:
    if not proposals:
        return [f"  {title}: no decision at that time{again}\n"]
    lines = [f"  {title}:\n"]
    for proposal in proposals:
        subject, text = describe_decision(proposal, state)
        lines.append(
            f"    {replace_unprintable(subject)}: {replace_unprintable(text)}, "
            f"because: {replace_unprintable(str(proposal.because))}\n"
        )
    return lines


def _render_comparison_json(twin: replay_divergence.AlternativeConfigReplay, notes: Sequence[str]) -> str:
    found = twin.difference
    shown = None if found is None else _encode_difference(found)
    return json.encode({"difference": shown, "decisions": twin.decisions, "left_out": notes}).decode() + "\n"


def _encode_difference(found: replay_divergence.DecisionDifference) -> dict[str, object]:
    sides = {
        side: [
            dict(
                zip(
                    ("subject", "text", "because"),
                    (*describe_decision(p, found.state), str(p.because)),
                    strict=True,
                )
            )
            for p in proposals
        ]
        for side, proposals in (("recorded", found.recorded), ("other", found.other))
    }
    quorum = found.quorum and {
        "part": [found.state.name_of(nodeid) for nodeid in found.quorum.part],
        "recorded": found.quorum.recorded,
        "other": found.quorum.other,
    }
    return {"at_ms": found.wall_ms, "again_ms": found.again_ms, "quorum": quorum, **sides}
