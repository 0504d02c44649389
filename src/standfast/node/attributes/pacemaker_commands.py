"""Interprets the Pacemaker command lines that OCF agents use. Pure: a command yields its output or a change to make."""

import re
from collections.abc import Callable
from getopt import GetoptError, gnu_getopt
from xml.etree.ElementTree import Element

from msgspec import Struct

from standfast.cluster.replication.replica import Session
from standfast.conf.model import ClusterNode
from standfast.node.attributes import pacemaker_view as view
from standfast.node.control.node_lookup import build_unknown_node_failure, find_node
from standfast.quantities import parse_duration_ms
from standfast.resources.ocf_agents import list_ocf_resources
from standfast.wire.attributes import CLUSTER, AttributeKind, NodeAttribute, RunPacemakerCommand
from standfast.wire.bans import Ban, build_ban_write

# Pacemaker's exit statuses
UNSUPPORTED, DENIED, USAGE, NOT_CONNECTED, NOT_FOUND = 3, 4, 64, 102, 105
COMMAND_CHARS_MAX = 8192
META_PREFIX = "OCF_RESKEY_CRM_meta_"

Result = str | NodeAttribute

_PROPERTIES = {"cluster-infrastructure": "corosync", "stonith-enabled": "true", "no-quorum-policy": "stop"}
# Writing one of these controls Pacemaker, so merely storing it would mislead the caller.
_CONTROL_NAMES = frozenset(
    {*_PROPERTIES, "cluster-name", "standby", "maintenance", "maintenance-mode", "terminate"}
)
_DELAY_MS_MAX = 10**14
_XPATH = re.compile(
    r"(//?(cib|configuration|crm_config|cluster_property_set|nodes?|status|node_state|nvpair"
    r"""|(transient|instance)_attributes)(\[@\w+=('[^']*'|"[^"]*")\]){0,4}){1,8}"""
)


class CommandError(Exception):
    """A command fails with this message and exit status."""

    def __init__(self, text: str, status: int = UNSUPPORTED) -> None:
        super().__init__(text)
        self.status = status


class _Invocation(Struct, frozen=True):
    """A parsed command line, and the state that it reads."""

    options: dict[str, str]
    environment: dict[str, str]
    session: Session
    attributes: tuple[NodeAttribute, ...]

    def require_option(self, name: str) -> str:
        if not (value := self.options.get(name)):
            raise CommandError(f"--{name} is required", USAGE)
        return value

    def select_node(self) -> ClusterNode:
        nodes, name = self.session.config.nodes, self.options.get("node") or self.session.me.name
        nodeid = find_node(((node.name, node.nodeid) for node in nodes), name)
        if name == self.session.me.name:  # also while a node that was removed from cluster.conf stops
            return ClusterNode(name=name, nodeid=self.session.me.nodeid)
        if nodeid is None:
            raise CommandError(build_unknown_node_failure(name, nodes).text, NOT_FOUND)
        return next(node for node in nodes if node.nodeid == nodeid)

    def find_attributes(self, name: str, *kinds: AttributeKind) -> dict[str, NodeAttribute]:
        return {a.node: a for a in self.attributes if a.name == name and a.kind in kinds}


def interpret_command(
    call: RunPacemakerCommand, session: Session, attributes: tuple[NodeAttribute, ...]
) -> Result:
    """Return a command's output without the final newline, or the change that it requests. Raises CommandError."""
    if call.program not in _COMMANDS:
        raise CommandError("this command is not emulated")
    if sum(len(word) + 1 for word in call.arguments) > COMMAND_CHARS_MAX:
        raise CommandError(f"the command line exceeds {COMMAND_CHARS_MAX} characters", USAGE)
    run, declaration = _COMMANDS[call.program]
    options = _parse_options(call.arguments, f"{declaration} version,$ verbose,V")
    if "version" in options:
        return f"Pacemaker {view.VERSION}\nEmulated by Standfast"
    if call.program == "crm_master":
        options["promotion"] = options.get("resource", "")
    result = run(_Invocation(options, call.environment, session, attributes))
    if isinstance(result, NodeAttribute):
        if result.name in _CONTROL_NAMES or result.name.startswith("fail-count-"):
            raise CommandError(f"{result.name} cannot be changed")
        if (result.value or "").startswith(("value++", "value+=")):
            raise CommandError("increments are not emulated")
    return result


def _parse_options(arguments: tuple[str, ...], declaration: str) -> dict[str, str]:
    """Return the options by their first name. `declaration` has words such as "name,n=", where "=" takes a value."""
    keys, short, long = {}, "", []
    for word in declaration.split():
        names, equals, _ = word.partition("=")
        for name in names.split(","):
            keys[name] = names.partition(",")[0]
            if len(name) == 1:
                short += name + ":" * len(equals)
            else:
                long.append(name + equals)
    words = [part for a in arguments for part in (a.split("=", 1) if a.startswith("--promotion=") else [a])]
    try:
        pairs, rest = gnu_getopt(words, short, long)
    except GetoptError as error:
        raise CommandError(error.msg) from error
    options = {keys[name.lstrip("-")]: value for name, value in pairs}
    if rest and "promotion" in options:  # its value is optional
        options["promotion"] = rest.pop(0)
    if any(rest):
        raise CommandError(f"unexpected argument {' '.join(rest)!r}")
    return options


def _strip_copy_number(resource: str) -> str:
    return re.sub(r":\d+$", "", resource)


def _run_crm_attribute(call: _Invocation) -> Result:
    options = call.options
    if "promotion" in options:
        if not (resource := options["promotion"] or call.environment.get("OCF_RESOURCE_INSTANCE")):
            raise CommandError("outside an agent, a promotion score needs a resource name", USAGE)
        name, scope = f"master-{_strip_copy_number(resource)}", "status"
    else:
        name, scope = call.require_option("name"), "nodes" if "node" in options else "crm_config"
    scope = options.get("type", scope)
    scope = {"reboot": "status", "forever": "nodes"}.get(scope, scope)
    if scope not in ("status", "nodes", "crm_config"):
        raise CommandError(f"unknown type or lifetime {scope!r}")
    node = CLUSTER if scope == "crm_config" else call.select_node().name
    kinds = [AttributeKind.TRANSIENT] if scope == "status" else [AttributeKind.DURABLE, AttributeKind.STATIC]
    if "update" in options or "delete" in options:
        return NodeAttribute(node, name, options.get("update"), kinds[0])
    value = options.get("default")
    if found := call.find_attributes(name, *kinds).get(node):
        value = found.value
    elif node == CLUSTER:
        value = {**_PROPERTIES, "cluster-name": call.session.config.name}.get(name, value)
    elif name == "standby" and view.is_standby(call.session, call.select_node()):
        value = "on"
    if value is None:
        raise CommandError("" if "quiet" in options else f"{name} is not set", NOT_FOUND)
    return value if "quiet" in options else f"scope={scope}  name={name} value={value}"


def _run_attrd_updater(call: _Invocation) -> Result:
    options = call.options
    if "refresh" in options:
        return ""  # there is no second copy of the values to bring up to date
    name, node = call.require_option("name"), call.select_node().name
    found = call.find_attributes(name, AttributeKind.TRANSIENT, AttributeKind.PRIVATE)
    if options.keys() & {"update", "delete", "update-delay"}:
        old = found.get(node, NodeAttribute(node, name, None))
        return NodeAttribute(
            node,
            name,
            None if "delete" in options else options.get("update", old.value),
            AttributeKind.PRIVATE if "private" in options else old.kind,
            _parse_delay_ms(options["delay"]) if options.get("delay") else old.damping_ms,
        )
    if not found:
        raise CommandError(f"{name} is not set on any node", NOT_FOUND)
    return "\n".join(
        f'name="{name}" host="{host}" value="{found[host].value if host in found else ""}"'
        for host in (found if "all" in options else [node])
    )


def _parse_delay_ms(text: str) -> int:
    if (delay_ms := parse_duration_ms(text)) is None or delay_ms > _DELAY_MS_MAX:
        raise CommandError(f"{text!r} is not a valid delay, such as 5s or 500ms", USAGE)
    return delay_ms


def _run_crm_node(call: _Invocation) -> Result:
    session, nodes = call.session, call.session.config.nodes
    online = [node.name for node in nodes if view.is_online(session, node)]
    answers = {
        "name": session.me.name,
        "cluster-id": str(session.me.nodeid),
        "quorum": str(int(session.quorate is not False and session.state is not None)),
        "partition": " ".join(online),
        "list": "\n".join(f"{n.nodeid} {n.name} {'member' if n.name in online else 'lost'}" for n in nodes),
    }
    for option in reversed(call.options):
        if option in answers:
            return answers[option]
    raise CommandError("one of -n, -i, -q, -p and -l is required")


def _run_crm_mon(call: _Invocation) -> Result:
    options, session = call.options, call.session
    if "as-xml" in options or options.get("output-as") == "xml":
        return view.format_xml(view.build_monitor_xml(session))
    if options.get("include") != "none,nodes":
        raise CommandError("only XML output and the node list are emulated")
    lines = ["Node List:"]
    for node in [call.select_node()] if "node" in options else session.config.nodes:
        if not view.is_online(session, node):
            lines.append(f"  * OFFLINE: [ {node.name} ]")
        elif view.is_standby(session, node):
            lines.append(f"  * Node {node.name}: standby")
        else:
            lines.append(f"  * Online: [ {node.name} ]")
    return "\n".join(lines)


def _run_cibadmin(call: _Invocation) -> Result:
    path = call.options.get("xpath") or f"//{call.options.get('scope', 'cib')}"
    if "query" not in call.options or not _XPATH.fullmatch(path):
        raise CommandError("only simple queries for nodes and attributes are emulated")
    document = Element("xpath-query")
    document.append(view.build_cib_xml(call.session, call.attributes))
    document[:] = document.findall(f".{path}")
    if len(document) == 0:
        raise CommandError("no element matches the query", NOT_FOUND)
    return view.format_xml(document[0] if len(document) == 1 else document)


def _run_crm_resource(call: _Invocation) -> Result:
    options, rm = call.options, call.session.config.rm
    name = _strip_copy_number(call.require_option("resource"))
    if {"meta", "get-parameter"} <= options.keys() and name == call.environment.get("OCF_RESOURCE_INSTANCE"):
        if (value := call.environment.get(META_PREFIX + options["get-parameter"].replace("-", "_"))) is None:
            raise CommandError(f"{name} has no meta attribute {options['get-parameter']}", NOT_FOUND)
        return value
    service = next((service for service in rm.services if name in list_ocf_resources(service, rm)), None)
    if service is None:
        raise CommandError(f"there is no OCF resource {name!r} in cluster.conf", NOT_FOUND)
    if "ban" in options and "node" in options:
        return build_ban_write(Ban(service.name, call.select_node().name))
    if "locate" not in options:
        raise CommandError(
            "only --locate, --ban with --node and reading the caller's meta attributes are emulated"
        )
    return "\n".join(
        at.node
        if "quiet" in options
        else f"resource {name} is running on: {at.node}{' Promoted' * (at.role == 'Promoted')}"
        for at in view.list_locations(call.session, service)
    )


def _run_pacemakerd(_call: _Invocation) -> Result:
    raise CommandError("only --version is emulated")


_SCORE_OPTIONS = (
    "query,G,get-value update,v,attr-value= delete,D,delete-attr node,N,U,node-uname,uname= "
    "type,t,lifetime,l= default,d= quiet,q,Q id,i="
)
_COMMANDS: dict[str, tuple[Callable[[_Invocation], Result], str]] = {
    "crm_attribute": (_run_crm_attribute, f"{_SCORE_OPTIONS} name,n,attr-name= set-name,s= promotion,p"),
    "crm_master": (_run_crm_attribute, f"{_SCORE_OPTIONS} resource,r="),
    "attrd_updater": (
        _run_attrd_updater,
        (
            "name,n= update,U,v,update-both,B= update-delay,Y query,Q delete,D refresh,R delay,d= node,N= all,A "
            "private,p lifetime,l= section,S= set,s= quiet,q"
        ),
    ),
    "crm_node": (_run_crm_node, "name,n cluster-id,i quorum,q partition,p list,l quiet,Q"),
    "crm_mon": (_run_crm_mon, "one-shot,1 as-xml,X output-as= inactive,r include,I= exclude,U= node="),
    "cibadmin": (_run_cibadmin, "query,Q xpath,A= scope,o= local,l"),
    "crm_resource": (_run_crm_resource, "resource,r= locate,W ban,B node,N= quiet,Q meta,m get-parameter,g="),
    "pacemakerd": (_run_pacemakerd, ""),
}
PROGRAMS = (
    *_COMMANDS,
    "crm_diff",
    "crm_failcount",
    "crm_simulate",
    "crm_standby",
    "crm_ticket",
    "crmadmin",
    "stonith_admin",
)
"""The commands in the private directory. Those that are not emulated are there so that their use is reported."""
