"""Checks DRBD: its hosts match cluster nodes, it fences a peer before it writes alone, and it lets a node boot."""

import os
import re
import shutil
import subprocess
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path

from standfast.cli.doctor.device_conflicts import is_unit_enabled
from standfast.cli.doctor.findings import Finding, Grade
from standfast.conf.syntax.document import Element
from standfast.decoding import UnreadableError
from standfast.linux.programs import run_program
from standfast.resources.agent_call import AGENT_PATH
from standfast.resources.drbd_config import (
    HANDLER_SUBCOMMAND,
    RESOURCE_PARAMETERS,
    DrbdConfig,
    match_node,
    parse_config,
)

ANSWER_S_MAX = 10.0
_PACEMAKER_HANDLER = re.compile(r"\b(crm|stonith_admin)-fence-peer(\.9)?\.sh\b")
_SETUP = (
    f'set fencing resource-and-stonith and fence-peer "/usr/bin/standfast {HANDLER_SUBCOMMAND}" '
    "(docs/workloads/drbd.md)"
)


def check_drbd(
    resources: Sequence[Element], nodes: Mapping[str, Collection[str]], path: str, root: Path = Path("/")
) -> Iterator[Finding]:
    """Yield findings for the DRBD resources in cluster.conf. `nodes` has each node's addresses; `path` is a search path."""
    names = {
        name
        for resource in resources
        if (parameter := RESOURCE_PARAMETERS.get(resource.name.lower())) and (name := resource.get(parameter))
    }
    starts_all_resources = is_unit_enabled("drbd.service", root)
    if not names and not starts_all_resources:
        return
    try:
        ended = run_program(
            ("drbdadm", "dump-xml", "all"), timeout_s=ANSWER_S_MAX, env={**os.environ, "PATH": path}
        )
        configs = parse_config(ended.stdout)
    except FileNotFoundError:
        return  # the check of cluster.conf reports a missing drbdadm
    except OSError, subprocess.TimeoutExpired, UnreadableError:
        if names:
            yield Finding(Grade.WARNING, "drbd", "its configuration cannot be read", "see: drbdadm dump")
        return
    for name in sorted(names & configs.keys()):
        yield from _check_resource(name, configs[name], nodes)
    waiting = sorted(name for name, config in configs.items() if not config.has_wfc_timeout)
    if starts_all_resources and waiting:
        yield Finding(
            Grade.WARNING,
            "drbd",
            f"at boot, drbd.service waits for the peer of {', '.join(waiting)} without a time limit, so Standfast "
            "does not start while that peer is down",
            "set wfc-timeout in the startup section of /etc/drbd.d/global_common.conf",
        )


def _check_resource(name: str, config: DrbdConfig, nodes: Mapping[str, Collection[str]]) -> Iterator[Finding]:
    for host in config.hosts:
        if match_node(host, nodes, config.aliases) is None:
            yield Finding(
                Grade.ERROR if HANDLER_SUBCOMMAND in config.handler else Grade.WARNING,
                "drbd",
                f"{name}: host {host.label} matches no node by name or address, so it cannot be fenced for DRBD",
                f"add {host.label}=NODE to the arguments of the handler standfast {HANDLER_SUBCOMMAND}",
            )
    if script := _PACEMAKER_HANDLER.search(" ".join(config.handler)):
        what = f"{name}: the fence-peer handler {script[0]} needs Pacemaker, so DRBD cannot fail over"
        yield Finding(Grade.ERROR, "drbd", what, _SETUP)
    elif config.fencing != "resource-and-stonith" or not config.handler:
        what = f"{name}: a failover while DRBD is disconnected can promote stale data"
        yield Finding(Grade.WARNING, "drbd", what, _SETUP)
    elif not shutil.which(config.handler[0], path=AGENT_PATH):
        what = f"{name}: the fence-peer handler {config.handler[0]} is not installed"
        yield Finding(Grade.ERROR, "drbd", what, _SETUP)
