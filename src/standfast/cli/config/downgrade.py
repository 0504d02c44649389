"""standfast cluster version --back-to: checks whether this node can be downgraded. Packages run it beforehand."""

import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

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
from standfast.resources.released_agents import find_unsupported_settings
from standfast.wire.control.protocol import GetStatus, Status
from standfast.wire.paths import PREFIX_VARIABLE, paths_under
from standfast.wire.protocol_versions import (
    PREVIOUS_RELEASE,
    PROTOCOL_VERSION_MIN,
)

PROGRAM = "standfast cluster version"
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
        raise UsageError(f'"{release}" is not a valid release; expected a version such as {PREVIOUS_RELEASE}')
    path = Path(paths_under(args.environ.get(PREFIX_VARIABLE, "")).cluster_conf)
    try:
        found = list(_list_obstacles(release, path, ask))
    except OSError as failure:
        args.print_error(f"{path}: {failure.strerror}; run this as root")
        return 1
    args.err.writelines(
        f"{args.command_name}: cannot downgrade this node to {release}: {text}\n" for text in found
    )
    if not found:
        args.out.write(f"no known obstacle to downgrading this node to {release}\n")
    return REFUSED if found else 0


def _list_obstacles(release: str, path: Path, ask: DaemonRequestSender) -> Iterator[str]:
    """Yield what prevents a downgrade. Nothing is known against a release after the previous one. Raises OSError."""
    version, previous = (tuple(map(int, text.split("."))) for text in (release, PREVIOUS_RELEASE))
    if version < previous:
        yield f"a downgrade goes through each release; install {PREVIOUS_RELEASE} on all nodes first"
    elif version == previous:
        yield from _check_conf_compatibility(path)
        yield from _check_feature_level(ask)


def _check_conf_compatibility(path: Path) -> Iterator[str]:
    try:
        with path.open("rb") as file:
            data = file.read(BYTES_MAX + 1)
    except FileNotFoundError:
        return
    cluster = load(str(path), data, tuple(BUILTIN_AGENTS)).cluster
    if cluster is None:
        return  # no release runs with it
    for feature in list_config_features(cluster, list_endpoints(cluster.rm)):
        if feature.since > PROTOCOL_VERSION_MIN:
            yield f"{path} {feature.predicate}, which that release does not support; {feature.remedy}"
    theirs = {file.stem.lower() for file in Path(AGENT_DIRECTORY).glob("*")} & set(OVERRIDABLE_TYPES)
    for line, words in sorted(set(find_unsupported_settings(cluster, theirs)))[:10]:
        yield f"{path}:{line}: that release does not support {words}; remove it first"


def _check_feature_level(ask: DaemonRequestSender) -> Iterator[str]:
    with suppress(UnreachableError):
        answer = ask(GetStatus(), timeout_s=ANSWER_S_MAX)
        if isinstance(answer, Status) and answer.protocol_min > PROTOCOL_VERSION_MIN:
            yield f"the cluster would refuse it because {answer.protocol_reason}; change that first"
