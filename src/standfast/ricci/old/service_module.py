"""The legacy ricci module "service", which maps RHCS daemon names to Standfast and controls starting at boot."""

from collections.abc import Iterator, Sequence
from functools import partial

from standfast.linux.systemd import DAEMON_UNIT
from standfast.ricci.old.call import Arguments, FunctionError, Functions, build_xml_list_variable
from standfast.ricci.old.document import Tag
from standfast.ricci.old.machine import Machine, query_cluster_status, run_checked

MEMBERSHIP, MANAGER = "cman", "rgmanager"
OURSELVES = frozenset({"ricci", "modclusterd"})  # this program
DESCRIPTIONS = {
    MEMBERSHIP: "This node's membership in the cluster",
    "modclusterd": "Reports the cluster status",
    MANAGER: "Runs the cluster's services",
    "ricci": "Management agent",
}
SETS = {"Cluster Base": MEMBERSHIP, "Cluster Service Manager": MANAGER}

_UP = ("standfast", "node", "start", "--json", "--no-wait")
_DOWN = ("standfast", "node", "stop", "--no-check", "--json")
_WORK = {
    "start": (_UP,),
    "stop": (_DOWN,),
    "restart": (_DOWN, _UP),
    "enable": (("systemctl", "enable", DAEMON_UNIT),),
    "disable": (("systemctl", "disable", DAEMON_UNIT),),
}


class ServiceModule:
    """Implements the "service" module. Only the cluster's daemons can be queried or changed."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self.functions: Functions = {
            "list": self._list_daemons,
            "query": self._query_daemons,
            **{action: partial(self._control_daemons, action) for action in _WORK},
        }

    async def _list_daemons(self, arguments: Arguments) -> tuple[Tag, ...]:
        everything = (*_build_name_tags("service", DESCRIPTIONS), *_build_name_tags("set", SETS))
        return (build_xml_list_variable("services", await self._describe_daemons(everything, arguments)),)

    async def _query_daemons(self, arguments: Arguments) -> tuple[Tag, ...]:
        return (
            build_xml_list_variable(
                "result", await self._describe_daemons(arguments.get_elements("search"), arguments)
            ),
        )

    async def _control_daemons(self, word: str, arguments: Arguments) -> tuple[Tag, ...]:
        names = tuple(_resolve_daemon_names(arguments.get_elements("services")))
        if OURSELVES & set(names) and word not in {"start", "enable"}:
            raise FunctionError(f"ricci cannot {word} itself; do it on the node, with systemctl")
        if not OURSELVES.issuperset(names):
            for command in _WORK[word]:
                await run_checked(self._machine, *command)
        return ()

    async def _describe_daemons(self, wanted: Sequence[Tag], arguments: Arguments) -> tuple[Tag, ...]:
        """Describe the supported daemons and sets. Others are omitted, as in RHCS."""
        has_text = arguments.get_boolean("description", default=False)
        status = await query_cluster_status(self._machine)
        own = next((node for node in status.nodes if node.local), None) if status else None
        running = {
            MEMBERSHIP: own is not None and own.online,
            MANAGER: own is not None and own.manager and not own.manager_stopped,
            **dict.fromkeys(OURSELVES, True),
        }
        at_boot = (await self._machine.run(("systemctl", "is-enabled", DAEMON_UNIT))).status == 0
        found = []
        for tag in wanted:
            name = SETS.get(tag.get("name"), "") if tag.name == "set" else tag.get("name")
            if name in running:
                facts = {
                    "name": tag.get("name"),
                    "enabled": "true" if at_boot or name in OURSELVES else "false",
                    "running": "true" if running[name] else "false",
                    "description": DESCRIPTIONS[name] if has_text else "",
                }
                found.append(Tag(tag.name, facts))
        return tuple(found)


def _build_name_tags(kind: str, names: Sequence[str] | dict[str, str]) -> tuple[Tag, ...]:
    return tuple(Tag(kind, {"name": name}) for name in names)


def _resolve_daemon_names(wanted: Sequence[Tag]) -> Iterator[str]:
    """Return the daemons that are named, by themselves or as a set."""
    for tag in wanted:
        name = tag.get("name")
        if tag.name == "set" and name not in SETS:
            raise FunctionError(f"no such service set: {name}; available: {', '.join(SETS)}")
        if tag.name != "set" and name not in DESCRIPTIONS:
            raise FunctionError(f"no such service: {name}; available: {', '.join(DESCRIPTIONS)}")
        yield SETS[name] if tag.name == "set" else name
