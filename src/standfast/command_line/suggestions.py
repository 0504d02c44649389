"""Suggests a command in place of an unknown one, for typos and for the commands of Pacemaker's pcs.

Source: the usage text of pcs 0.11.5.
"""

from collections.abc import Sequence

from standfast.command_line.table import MAIN_PROGRAM, list_subcommands
from standfast.conf.spelling import did_you_mean

PCS_EQUIVALENTS = {
    "alert": "standfast alerts",
    "cluster auth": "standfast pair",
    "cluster authkey": "standfast cluster rotate-key",
    "cluster cib": "standfast config show",
    "cluster cib-push": "standfast apply",
    "cluster config": "standfast config show",
    "cluster node add": "standfast node add",
    "cluster node delete": "standfast node remove",
    "cluster node remove": "standfast node remove",
    "cluster report": "standfast support",
    "cluster setup": "standfast cluster setup",
    "cluster start": "standfast up",
    "cluster status": "standfast status",
    "cluster stop": "standfast down",
    "cluster verify": "standfast check",
    "config backup": "standfast cluster backup",
    "config restore": "standfast cluster restore",
    "config checkpoint": "standfast config history",
    "config checkpoint diff": "standfast config diff",
    "config checkpoint restore": "standfast config rollback",
    "config checkpoint view": "standfast config show",
    "constraint location": "standfast constraint add",
    "constraint colocation": "standfast constraint add",
    "constraint order": "standfast constraint add",
    "host auth": "standfast pair",
    "node standby": "standfast node standby",
    "node unstandby": "standfast node unstandby",
    "property": "standfast config set",
    "pcsd": "standfast console",
    "quorum status": "cman_tool status",
    "quorum expected-votes": "cman_tool expected",
    "resource clone": "standfast service clone",
    "resource config": "standfast service show",
    "resource freeze": "standfast service freeze",
    "resource meta": "standfast service set",
    "resource unfreeze": "standfast service unfreeze",
    "resource update": "standfast resource set",
    "resource create": "standfast service create",
    "resource debug-start": "standfast service debug-start",
    "resource delete": "standfast service delete",
    "resource describe": "standfast agent describe",
    "resource disable": "standfast service disable",
    "resource enable": "standfast service enable",
    "resource list": "standfast agent list",
    "resource manage": "standfast service unfreeze",
    "resource move": "standfast move",
    "resource restart": "standfast service restart",
    "resource ban": "standfast service ban",
    "resource clear": "standfast service clear",
    "resource cleanup": "standfast service cleanup",
    "resource status": "standfast status",
    "resource start": "standfast service enable",  # start and stop are not in pcs, but are common guesses
    "resource stop": "standfast service disable",
    "resource unmanage": "standfast service freeze",
    "stonith": "standfast fence",
    "stonith confirm": "fence_ack_manual",
    "stonith create": "standfast fence device add",
    "stonith describe": "standfast agent describe",
    "stonith fence": "fence_node",
    "stonith history": "standfast fence history",
    "stonith level add": "standfast fence device add",
    "stonith list": "standfast agent list",
    "stonith status": "standfast fence check",
}
_PCS_GROUPS = {
    "service": "resource",
    "resource": "resource",
    "constraint": "constraint",
    "fence": "stonith",
    "config": "config",
    "cluster": "cluster",
    "quorum": "quorum",
}


def describe_unknown_command(parent: str, words: Sequence[str]) -> str:
    """Return the error for `words`, the first of which is not a subcommand of `parent`."""
    own_group = _PCS_GROUPS.get(parent.partition(" ")[2])
    prefixes = [f"{own_group} "] if own_group else []
    if parent == MAIN_PROGRAM:
        # "stop web" is about a service, and must not suggest stopping the node.
        prefixes = ["", "node ", *(("resource ", "cluster ") if words[1:] else ("cluster ", "resource "))]
    for prefix in prefixes:
        for typed in (" ".join(words[:count]) for count in (3, 2, 1)):
            if equivalent := PCS_EQUIVALENTS.get(prefix + typed):
                return f'unknown command "{typed}"; did you mean "{equivalent}"?'
    return f'unknown command "{words[0]}"{did_you_mean(words[0], list_subcommands(parent))}'
