"""Every command that may change something is among the torture test's operations, or is excused with a reason."""

import ast
import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path

from standfast.command_line.remote_table import REMOTE_FORMS
from standfast.command_line.table import list_forms, list_subcommands
from standfast.wire.management.ricci import Right

HERE = Path(__file__).parent

# By reason. A pattern is about subcommands of `standfast`, or with a leading slash about another program.
EXCUSES = {
    "it only reads, but needs more than the view permission, or cannot be run remotely": (
        "report --events, config plan, replay, report --bundle, service list, service show, constraint list, "
        "constraint domain list, agent *, service adopt, "
        "fence device list, fence disk list, fence check --file, config get, names, service logs, "
        "cluster import *, storage check, storage quorum-disk list, "
        "alert list, alert test, /ccs_config_*, /ccs_test, /ccs_tool help, /ccs_tool ls*, "
        "/ccs_tool query, /ccs_tool upgrade, /clufindhostname, /cman_tool wait, /cman_tool status, "
        "/cman_tool nodes, /cman_tool services, node healthcheck list"
    ),
    "it is a server, an agent or a hook, and no command for operators": (
        "console, alerts, snmp, claim-guests, storage-service, drbd-fence-peer, "
        "/standfast-ricci, /qdiskd, /fence_disk, /fence_esxi, /fence_lab, /fence_manual, /fence_vmrun, "
        "/fence_watchdog"
    ),
    "it changes only local files or logging, and nothing on which the cluster decides": (
        "cluster keygen, node pair, "
        "alert add, alert remove, alert sync, node debug, /clulog, /cman_tool debug, /ccs_tool create, "
        "/ccs_tool add*, /ccs_tool del*"
    ),
    "it sends the same request as a command that is among the operations": (
        "lock run, constraint set, config declare, config edit, fence device add, fence device remove, /ccs, "
        "/fence_node, service create-nfs, fence watchdog *, "
        "/cman_tool join, /cman_tool leave, /cman_tool version, service rename, resource move, node set, "
        "node healthcheck add, node healthcheck set, node healthcheck remove"
    ),
    "it overrides a safety rule, so that the guarantees do not apply": (
        "service debug-*, fence confirm, cluster quorum expect, /fence_tool, /rg_test, /cman_tool expected, /cman_tool votes"
    ),
    "it creates the cluster, which the test does itself; tests/corosync and tests/machines run it": (
        "cluster setup, replica create, replica adopt, replica mirror, lab *"
    ),
    "it discards acknowledged writes, or needs a second version of PostgreSQL; tests/machines runs it": (
        "replica restore, replica upgrade, replica declare, replica revert, replica confirm"
    ),
    "it concerns only PostgreSQL's own files; tests/postgresql runs it": "replica set, replica settings",
    "it needs a second cluster; tests/postgresql runs it": "replica follow",
    "it needs a directory resource; tests/corosync/test_directory.py runs it": "directory *",
    "it needs machines that reboot themselves; tests/corosync runs it": "node reboot, cluster rollout",
    "it needs further links, a quorum server, cluster storage or a boot server, which the test lacks": (
        "cluster link *, config apply --full-stop, cluster quorum device *, storage *, boot *"
    ),
    "it needs locked services, a non-critical resource or a manual unfencing, which the test does not use": (
        "service unlock, service repair, fence unfence"
    ),
    "it changes no cluster state; tests/processes runs it": "resource restart",
    "it changes no cluster state, only the files of servers": "service copy-files",
    "it changes no cluster state, and needs a server that can reload; tests/postgresql runs it": "service reload",
    "it is a `service create` or `resource set` that needs IPVS; tests/machines runs it": "balancer *",
    "it only repeats the readiness checks, or accepts a notice": "service check",
    "it is a `node attribute set` that affects only the status and alerts": "problem *",
    "it is a fixed sequence of moves and fencing, with its own verdict": "cluster test",
}


def list_commands(parent: str = "") -> Iterator[str]:
    """Yield the names of the commands that have no subcommands."""
    for word in list_subcommands(parent, with_hidden=True):
        name = f"{parent} {word}".strip()
        yield from list(list_commands(name)) or (name, *list_forms(name))


def list_changing_commands() -> set[str]:
    """Return all commands but those whose every declared form needs only the view permission."""
    viewing = {name for name, form in REMOTE_FORMS if form.right is Right.VIEW}
    viewing -= {name for name, form in REMOTE_FORMS if form.right is not Right.VIEW} | {"ccs"}
    return {*list_commands(), *list_commands("standfast")} - viewing - {"standfast"}


def list_operated_commands() -> set[str]:
    """Return the commands that occur in the harness's strings, other than docstrings, and in its programs."""
    texts = [re.sub("#.*", "", file.read_text()) for file in (HERE / "programs").iterdir() if file.is_file()]
    for file in (*HERE.glob("[!t]*.py"), HERE / "trial.py", *HERE.glob("*/*.py")):
        nodes = list(ast.walk(ast.parse(file.read_text())))
        docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
        texts += [
            str(node.value) for node in nodes if isinstance(node, ast.Constant) and node not in docstrings
        ]
    text = "\n".join(one for one in texts if " " in one)  # a single word is the name of a file
    return {
        name
        for name in list_changing_commands()
        if re.search(rf"(^|[|;] |  ){name}( |$)", text, re.MULTILINE)
    }


def list_excused_commands() -> dict[str, set[str]]:
    patterns = (one for text in EXCUSES.values() for one in text.split(", "))
    names = list_changing_commands()
    return {
        one: {name for name in names if fnmatchcase(name, one[1:] if one[0] == "/" else f"standfast {one}")}
        for one in patterns
    }


def test_every_changing_command_is_operated_or_excused() -> None:
    missing = list_changing_commands() - list_operated_commands().union(*list_excused_commands().values())
    assert not missing, f"add an operation to tests/torture/commands, or an excuse, for: {sorted(missing)}"


def test_no_excuse_is_obsolete() -> None:
    operated = list_operated_commands()
    assert [pattern for pattern, names in list_excused_commands().items() if names <= operated] == []
