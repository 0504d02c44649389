"""standfast cluster version --back-to: checks whether this node can be downgraded. Packages run it beforehand."""

import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from msgspec import json

from standfast.cli.version import print_versions
from standfast.command_line.declaration import Argument, Command, Invocation, Option, UsageError
from standfast.conf.load import load
from standfast.conf.syntax.parse import BYTES_MAX
from standfast.errors import UnreachableError
from standfast.operations.daemon_client import DaemonRequestSender, make_daemon_client
from standfast.resources.agent_call import AGENT_DIRECTORY
from standfast.resources.builtin import BUILTIN_AGENTS, OVERRIDABLE_TYPES
from standfast.resources.config_features import list_config_features
from standfast.resources.endpoint import list_endpoints
from standfast.resources.legacy.released_agents import find_unsupported_settings
from standfast.wire.control.protocol import GetStatus, Status
from standfast.wire.control.rollout import GetRollout, RolloutStatus
from standfast.wire.paths import PREFIX_VARIABLE, paths_under
from standfast.wire.protocol_versions import (
    CANCELLABLE_STOP_SINCE,
    PACKED_SINCE,
)

PROGRAM = "standfast cluster version"
FIRST = "0.1.0"
FIRST_CONFIG_BYTES_MAX = 255 * 1024  # the file plus its parsed form, in one log entry
LAST_VERSIONS = {  # by protocol
    1: (0, 1, 0),
    2: (0, 1, 20261227, 63734),
    3: (0, 1, 20261229, 15039),
    4: (0, 1, 20261231, 51437),
    5: (0, 2, 0),
    6: (0, 3, 0),
    7: (0, 4, 0),
}
REFUSED = 3  # exit status; 1 could also mean that the program failed to start
ANSWER_S_MAX = 10.0


@Command(
    PROGRAM,
    Option("--back-to <release>", "Check whether this node can be downgraded to that release"),
    Argument("[<ignored>...]"),
    synopsis=["[--back-to <release>]"],
    exit_status="0 on success, 3 if the downgrade is not possible, 1 for other errors.",
    getopt=True,
)
def main(args: Invocation) -> int:
    """Print the versions, or what prevents a downgrade."""
    release, ask = args.back_to, make_daemon_client(args.environ)
    if release is None:
        return print_versions(ask, args.out)
    if not re.fullmatch(r"[0-9]{1,20}(\.[0-9]{1,20}){2,}", release):
        raise UsageError(f'"{release}" is not a valid release; expected a version such as {FIRST}')
    path = Path(paths_under(args.environ.get(PREFIX_VARIABLE, "")).cluster_conf)
    try:
        found = [*_check_no_rollout(ask)] if release == FIRST else []
        if (protocol := _find_protocol(release)) is not None:
            found += (*_check_conf_compatibility(path, protocol), *_check_feature_level(ask, protocol))
    except OSError as failure:
        args.print_error(f"{path}: {failure.strerror}; run this as root")
        return 1
    args.err.writelines(
        f"{args.command_name}: cannot downgrade this node to {release}: {text}\n" for text in found
    )
    if not found:
        args.out.write(f"no known obstacle to downgrading this node to {release}\n")
    return REFUSED if found else 0


def _find_protocol(release: str) -> int | None:
    """Return the protocol version of an earlier release, or None if `release` is newer than all of them."""
    version = tuple(map(int, release.split(".")[:4]))
    return next((protocol for protocol, last in LAST_VERSIONS.items() if version <= last), None)


def _check_conf_compatibility(path: Path, protocol: int) -> Iterator[str]:
    try:
        with path.open("rb") as file:
            data = file.read(BYTES_MAX + 1)
    except FileNotFoundError:
        return
    cluster = load(str(path), data, tuple(BUILTIN_AGENTS)).cluster
    if cluster is None:
        return  # no release runs with it
    for feature in list_config_features(cluster, list_endpoints(cluster.rm)):
        if protocol < feature.since:
            yield f"{path} {feature.predicate}, which that release does not support; {feature.remedy}"
    if (
        protocol < PACKED_SINCE
        and len(json.encode((data.decode(errors="replace"), cluster))) > FIRST_CONFIG_BYTES_MAX
    ):
        yield f"{path} is too long for that release, which supports about 100 services; shorten it first"
    theirs = {file.stem.lower() for file in Path(AGENT_DIRECTORY).glob("*")} & set(OVERRIDABLE_TYPES)
    for line, words in sorted(set(find_unsupported_settings(cluster, protocol, theirs)))[:10]:
        yield f"{path}:{line}: that release does not support {words}; remove it first"


def _check_no_rollout(ask: DaemonRequestSender) -> Iterator[str]:
    with suppress(UnreachableError):
        answer = ask(GetRollout(), timeout_s=ANSWER_S_MAX)
        if isinstance(answer, RolloutStatus) and answer.rollout is not None and not answer.rollout.is_over:
            yield (
                "the rollout in progress would be lost; wait for it to finish, or run: standfast cluster rollout "
                "--cancel"
            )


def _check_feature_level(ask: DaemonRequestSender, protocol: int) -> Iterator[str]:
    with suppress(UnreachableError):
        answer = ask(GetStatus(), timeout_s=ANSWER_S_MAX)
        if isinstance(answer, Status):
            yield from list_join_obstacles(answer, protocol)


def list_join_obstacles(status: Status, protocol: int) -> Iterator[str]:
    """Yield why the running cluster would refuse a daemon that speaks this protocol version."""
    if status.protocol_min > protocol:
        yield f"the cluster would refuse it because {status.protocol_reason}; change that first"
    if status.full_stop is not None and protocol < CANCELLABLE_STOP_SINCE:
        yield "it cannot join while the cluster is being stopped; first finish the stop with: standfast cluster stop"
