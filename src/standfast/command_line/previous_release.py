"""The command lines that programs of release 0.4.0 run, under names that this release no longer has.

During a rolling upgrade or downgrade, that release's units, package scripts, commands, console, boot server and Ansible
collection call this release's program. Only those calls are translated; nothing lists or suggests them.
Once a release no longer mixes with 0.4.0, delete this module and its callers, and the fallbacks to `standfast down` in
`provisioning.stop_nodes`, cman.service and rgmanager.service.
"""

from collections.abc import Mapping, Sequence
lazy import re

_AGENT_VARIABLE = "STANDFAST_ASKED_BY"  # set by the management agent, which runs 0.4.0 until it is restarted

_REPLACEMENTS = {
    "apply": "config apply",
    "attribute delete": "node attribute delete",
    "check": "config check",
    "daemon restart": "node restart-daemon",
    "down": "node stop --no-check",
    "drain": "node standby --yes",
    "fence test": "fence check --file",
    "history": "report --events",
    "maintenance": "cluster maintenance",
    "move": "service move",
    "pair": "node pair",
    "plan": "config plan",
    "reboot": "node reboot",
    "reconfigure": "config apply --full-stop",
    "rollout": "cluster rollout",
    "undrain": "node unstandby --yes",
    "up": "node start",
    "version": "cluster version",
    "why-fenced": "why --node",
}
"""All but `pair` are sent by a console or by a paired node, with arguments that depend on the user's request."""

_DIRECT_CALLS = (
    # Units that systemd has loaded, until the package reloads them
    r"up --prepare",
    r"up (--membership-only )?--engine corosync --wait-quorum 20",
    r"down( --services-only)?",
    r"rollout --(before|after) .+",
    # The package, before a downgrade
    r"version --back-to \S+",
    # Commands for several nodes over SSH, the boot server and Ansible
    r"up --no-wait( --engine corosync)?",
    r"down --(if-leaving|keep-services)",
    r"drain \S+ -n --json",
    r"undrain \S+",
    r"rollout (--json|--cancel|--continue --no-wait|--reboot --no-wait .+)",
    r"reconfigure --yes /run/standfast/from-boot-server\.conf",
    r"maintenance (on|off) --yes .*--json.*",
    r"pair --json",
    # A management agent that has not restarted yet, for a RHEL 6 client
    r"(up|down) --json.*",
)


def translate_call(
    arguments: Sequence[str], environ: Mapping[str, str], *, is_terminal: bool
) -> Sequence[str]:
    """Return the arguments with which `standfast` is to run: the given ones, unless they are a call from 0.4.0."""
    translated = translate_console_call(arguments)
    if translated is arguments or _AGENT_VARIABLE in environ:
        return translated
    is_known = not is_terminal and re.fullmatch("|".join(_DIRECT_CALLS), " ".join(arguments))
    return translated if is_known else arguments


def translate_console_call(arguments: Sequence[str]) -> Sequence[str]:
    """Return the arguments that a call of `standfast` through a management agent has in this release."""
    return _replace_name(arguments, _REPLACEMENTS)


def convert_standby_query(words: Sequence[str]) -> tuple[str, ...]:
    """Return a command line that 0.4.0 and this release answer alike. `words` begins with the program.

    In 0.4.0, the JSON output of a standby's dry run has refusals, objections and losses only under the former names.
    """
    program, *arguments = words
    if {"-n", "--json"} <= set(arguments):
        return (program, *_replace_name(arguments, {"node standby": "drain", "node unstandby": "undrain"}))
    return tuple(words)


def _replace_name(arguments: Sequence[str], replacements: Mapping[str, str]) -> Sequence[str]:
    for name, replacement in replacements.items():
        if list(arguments[: len(words := name.split())]) == words:
            return (*replacement.split(), *arguments[len(words) :])
    return arguments
