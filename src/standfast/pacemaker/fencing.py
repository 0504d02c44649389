"""Translates fence devices, host maps, delays and fencing levels into the fence methods of each node.

Source: Pacemaker Explained, "Fencing"; the documentation of cluster-glue's plugins and of fence-agents.
"""

import re

from msgspec import Struct

from standfast.conf.corosync.ports import KDUMP_PORT
from standfast.conf.fencing.fence_agent_quirks import BMC_AGENTS, WATCHDOG, is_fence_agent
from standfast.conf.fencing.fence_effects import FABRIC_AGENTS
from standfast.conf.fencing.fence_option_names import PLUG_KEYS
from standfast.conf.fencing.outlets import find_shared_outlets
from standfast.conf.syntax.document import Element
from standfast.conf.syntax.values import read_integer
from standfast.fencing.arguments import RUN_S_MAX
from standfast.pacemaker.agents import accept_parameter
from standfast.pacemaker.cib import INFINITY, FencingLevel, Role, Rule, Setting, Source
from standfast.pacemaker.draft import ATTRIBUTE_NAME, Draft, Member, NodeDraft
from standfast.pacemaker.node_rules import reduce_rule
from standfast.pacemaker.sysconfig import SBD_SETTINGS
from standfast.pacemaker.values import (
    compile_pattern,
    parse_boolean,
    parse_duration_ms,
    parse_role,
    round_up_to_seconds,
)

GET_FENCING = (
    'add a BMC, PDU or hypervisor with "standfast fence device add", or use fence_disk on a shared disk, or '
    "fence_watchdog with three nodes"
)
_WITHOUT_PLUG = BMC_AGENTS | {"fence_kdump", "fence_scsi", "fence_heuristics_ping", WATCHDOG}
_RESOURCE_OPTIONS = (
    "resource-stickiness",
    "migration-threshold",
    "failure-timeout",
    "is-managed",
    "requires",
)
_TIMEOUT_MS = 60_000  # Pacemaker's default for fencing-timeout
_TIMEOUT_SETTINGS = (
    *(f"pcmk_{action}_timeout" for action in ("reboot", "off", "on", "status", "monitor", "list")),
    "stonith-timeout",
)
_AGENT_TIMEOUTS = ("power_timeout", "login_timeout", "shell_timeout")
_WITHOUT_AGENT_TIMEOUTS = frozenset({"fence_kdump", "fence_virt", "fence_xvm", WATCHDOG})
_HOST_KEYS = ("hostname", "hostlist", "instance_name")  # how plugins name the nodes that they fence
_PLUGINS: dict[str, tuple[str, dict[str, str]]] = {
    "external/ipmi": (
        "fence_ipmilan",
        {"ipaddr": "ip", "userid": "username", "passwd": "password", "priv": "privlvl"},
    ),
    "external/sbd": ("fence_sbd", {"sbd_device": "devices"}),
    "external/gcpstonith": ("fence_gce", {"instance_name": "plug"}),
    "external/riloe": (
        "fence_ilo",
        {"ilo_hostname": "ip", "ilo_user": "username", "ilo_password": "password"},
    ),
    "external/ec2": ("fence_aws", {}),
}
"""The fence agent that replaces a cluster-glue plugin, and its names for the plugin's parameters."""


class _Device(Struct, kw_only=True):
    source: Source
    agent: str
    options: dict[str, str]
    plugs: dict[str, list[str]]  # by the name of each node that it fences
    plug_option: str = ""
    delays: dict[str, int] = {}  # in seconds, by node
    is_off: bool = False
    unfences: bool = False
    is_ambiguous: bool = False  # it was configured to switch one machine for several nodes
    priority: int = 0


def translate_fencing(draft: Draft, members: list[Member]) -> list[str]:
    """Add the fence devices, and the fence methods of every node. Return the nodes that lack one."""
    action = draft.properties.take("fencing-action", "stonith-action")
    is_off = action is not None and action.value in {"off", "poweroff"}
    timeout_ms = (
        draft.properties.parse(parse_duration_ms, 0, "fencing-timeout", "stonith-timeout") or _TIMEOUT_MS
    )
    built = (_translate_device(draft, member, timeout_ms, is_off=is_off) for member in members)
    devices = {device.source.id: device for device in built if device}
    devices |= _translate_watchdog(draft, devices)
    _drop_shared_outlets(draft, devices)
    used: set[str] = set()
    unfenced = []
    for node in draft.nodes:
        methods = _list_methods(draft, node, devices)
        used.update(device.source.id for method in methods.values() for device in method)
        _add_methods(draft, node, methods)
        unfenced += [] if methods else [node.name]
    for name, device in devices.items():
        if name in used:
            draft.fence_devices.append(_build_device(draft, device))
            draft.log.add_exact(device.source, f"fence device with {device.agent}")
        elif not device.is_ambiguous:
            draft.log.add_difference(device.source, "the fence device is left out, because no node uses it")
    for level in draft.cib.fencing_levels:
        draft.log.add_exact(
            level.source, "fence method" if draft.log.is_reported(level.source) else "applies to no node"
        )
    if not draft.properties.is_true("startup-fencing", default=True):
        draft.sections.append(draft.build_element("fence_daemon", {"clean_start": 1}))
    return unfenced if len(draft.nodes) > 1 else []


def _drop_shared_outlets(draft: Draft, devices: dict[str, _Device]) -> None:
    """Stop using a BMC or outlet that several nodes share. Pacemaker allows that, but it fences the wrong machine."""
    build = draft.build_element
    nodes = [
        build(
            "clusternode", {"name": node.name}, _build_fence(draft, node, _list_methods(draft, node, devices))
        )
        for node in draft.nodes
    ]
    declared = build("fencedevices", {}, (_build_device(draft, device) for device in devices.values()))
    sharing: dict[str, set[str]] = {}  # the nodes, by device
    for order in (nodes, nodes[::-1]):  # each search omits the first node that uses an outlet
        root = build("cluster", {}, (build("clusternodes", {}, order), declared))
        for _, use, _ in find_shared_outlets(root):
            sharing.setdefault(use.step.get("name") or "", set()).add(use.node)
    for name, names in sharing.items():
        device = devices[name]
        device.plugs = {node: plugs for node, plugs in device.plugs.items() if node not in names}
        device.is_ambiguous = True
        draft.log.add_difference(
            device.source,
            f"the device is left out for {', '.join(sorted(names))}: several nodes have the same BMC or outlet, so it could "
            "power off the wrong one; correct its host list or parameters, and import again",
        )


def _build_device(draft: Draft, device: _Device) -> Element:
    values = {"name": device.source.id, "agent": device.agent, **device.options}
    return draft.build_element("fencedevice", values, origin=device.source)


def report_missing_fencing(draft: Draft, unfenced: list[str], *, is_required: bool) -> None:
    """Report that fencing was off, or that the `unfenced` nodes would block a failover."""
    enabled = draft.properties.take("fencing-enabled", "stonith-enabled")
    if not is_required and (draft.has_fencing or not draft.fence_devices):
        return
    source = enabled.source if enabled else Source("fencing", "", 0)
    waits = f'a failover from {", ".join(unfenced)} waits for "standfast fence confirm"; {GET_FENCING}'
    if not draft.has_fencing:
        result = (
            waits
            if unfenced and is_required
            else 'the devices will be used, so test them with "standfast fence check"'
        )
        draft.log.add_difference(
            source, f"fencing is off, but a service needs it unless it has requires=quorum: {result}"
        )
    elif unfenced:
        draft.log.add_difference(source, f"not every node has a fence device: {waits}")


def _translate_device(draft: Draft, member: Member, timeout_ms: int, *, is_off: bool) -> _Device | None:
    resource, log = member.resource, draft.log
    settings = {
        setting.name: setting for setting in draft.resolver.view(resource.parameters, resource).take_all()
    }
    is_stopped = member.meta.parse(parse_role, Role.STARTED, "target-role") is Role.STOPPED
    provides = member.meta.take("provides") or settings.pop("provides", None)
    priority = member.meta.score("priority")
    # Every node checks every device, so a device has no monitor, placement or recovery of its own.
    member.meta.take(*_RESOURCE_OPTIONS)
    log.mark_used(setting for block in resource.meta for setting in block.settings)
    for operation in resource.operations:
        log.mark_used(
            setting for block in (*operation.meta, *operation.parameters) for setting in block.settings
        )
    if is_stopped:
        log.add_exact(resource.source, "the fence device is disabled, and left out")
        return None
    if not is_fence_agent(resource.agent) and resource.agent not in _PLUGINS:
        log.add_difference(
            resource.source,
            f"the cluster-glue plugin {resource.agent} is left out; use a fence_* agent instead",
        )
        return None
    agent = _PLUGINS[resource.agent][0] if resource.agent in _PLUGINS else resource.agent
    device = _Device(
        source=resource.source,
        agent=agent,
        options={},
        plugs=_find_plugs(draft, member, settings),
        is_off=is_off,
        unfences=agent in FABRIC_AGENTS or (provides is not None and provides.value == "unfencing"),
        priority=priority,
    )
    argument = settings.pop("pcmk_host_argument", None)
    timeouts = [settings.pop(name) for name in _TIMEOUT_SETTINGS if name in settings]
    if resource.agent in _PLUGINS:
        _translate_plugin(draft, device, resource.agent, settings)
    for setting in settings.values():
        _translate_option(draft, device, setting)
    _translate_timeouts(draft, device, timeouts, timeout_ms)
    if argument:
        is_usable = argument.value not in {"none", "name", "nodename"} and ATTRIBUTE_NAME.fullmatch(
            argument.value
        )
        device.plug_option = argument.value if is_usable else ""
    elif PLUG_KEYS.isdisjoint(device.options):
        is_mapped = any(plugs != [name] for name, plugs in device.plugs.items())
        device.plug_option = "port" if is_mapped or agent not in _WITHOUT_PLUG else ""
    if agent == "fence_kdump":
        log.add_difference(
            device.source,
            "kdump asks Pacemaker where to report; on each node, list the other nodes as fence_kdump_nodes in "
            f"/etc/kdump.conf, restart kdump, and keep UDP port {device.options.get('ipport', KDUMP_PORT)} open",
        )
    if agent == "fence_sbd":
        missing = "" if "devices" in device.options else "set devices to SBD_DEVICE of sbd's settings, and "
        log.add_difference(device.source, f"{missing}keep the sbd daemon running with {SBD_SETTINGS}")
    return device


def _find_plugs(draft: Draft, member: Member, settings: dict[str, Setting]) -> dict[str, list[str]]:
    """Return the nodes that a device fences, with its names for each. Removes the settings that say so."""
    names = {node.name.lower(): node.name for node in draft.nodes}
    listed, mapped = (settings.pop(name, None) for name in ("pcmk_host_list", "pcmk_host_map"))
    check = settings.pop("pcmk_host_check", None)
    hosts = {host: [host] for host in re.split(r"[\s,;]+", listed.value if listed else "") if host}
    for entry in re.findall(r"(?:\\.|[^\s;])+", mapped.value if mapped else ""):
        host, *plugs = re.split("[:=]", entry, maxsplit=1)
        hosts[host] = re.sub(r"\\(.)", r"\1", plugs[0]).split(",") if plugs else [host]
    plugs_by_node = {names[host.lower()]: plugs for host, plugs in hosts.items() if host.lower() in names}
    if hosts and (check is None or check.value != "none"):
        return plugs_by_node
    words = (
        word
        for key in (*_HOST_KEYS, "plug", "port")
        if key in settings
        for word in re.split(r"[\s,;]+", settings[key].value)
    )
    targets = [names[word.lower()] for word in words if word.lower() in names]
    if not targets and member.resource.agent in BMC_AGENTS and len(names) > 1:
        targets = _guess_target(draft, member)
    return {name: plugs_by_node.get(name, [name]) for name in targets or names.values()}


def _guess_target(draft: Draft, member: Member) -> list[str]:
    """Return the node of a BMC without a host list: by convention, the device is banned from that node."""
    rules: list[Rule] = [
        rule
        for location in draft.cib.locations
        if member.resource.id in location.resources
        for rule in location.rules
    ]
    banned = [
        node.name
        for node in draft.nodes
        if any(rule.score == -INFINITY and reduce_rule(rule, draft, node) is True for rule in rules)
    ]
    if len(banned) != 1:
        return []
    draft.log.add_difference(
        member.resource.source,
        f"the device names no node, so it is assumed to fence {banned[0]}, from which it is banned; check that",
    )
    return banned


def _translate_plugin(draft: Draft, device: _Device, plugin: str, settings: dict[str, Setting]) -> None:
    names, lost = _PLUGINS[plugin][1], []
    for name in [name for name in settings if not name.startswith("pcmk_")]:
        setting = settings.pop(name)
        value = setting.value
        if name in names:
            if accept_parameter(draft, setting, ()):
                device.options[names[name]] = value.replace(";", ",") if name == "sbd_device" else value
        elif (name, value) == ("interface", "lanplus"):
            device.options["lanplus"] = "1"
        elif (name, value) == ("passwd_method", "file"):
            lost.append("passwd_method (rename password to password_file)")
        elif name not in _HOST_KEYS and name != "interface":
            lost.append(name)
    without = f", without {', '.join(lost)}" if lost else ""
    draft.log.add_difference(
        device.source,
        f'{device.agent} replaces the cluster-glue plugin {plugin}{without}; test it with "standfast fence check"',
    )


def _translate_option(draft: Draft, device: _Device, setting: Setting) -> None:
    name, log = setting.name, draft.log
    if name in {"action", "pcmk_reboot_action"} and setting.value in {"off", "reboot"}:
        device.is_off |= setting.value == "off"
    elif name == "pcmk_delay_base":
        for entry in re.split(r"[\s;]+", setting.value.strip()):
            host, _, text = entry.rpartition(":")
            delay_ms = log.parse_value(Setting(setting.source, name, text), parse_duration_ms, 0)
            hosts = [plug for plug in device.plugs if delay_ms and host.lower() in {"", plug.lower()}]
            device.delays |= dict.fromkeys(hosts, round_up_to_seconds(delay_ms))
    elif name == "pcmk_delay_max":
        log.add_difference(
            setting.source, "there is no random delay; in a fence race, one node gets a head start"
        )
    elif name.startswith("pcmk_") or name in {"action", "priority"}:
        log.add_difference(
            setting.source,
            f"{name} is left out: Standfast uses off, status and on, and retries",
        )
    elif accept_parameter(draft, setting, ("name", "agent")):
        device.options[name] = setting.value


def _translate_timeouts(draft: Draft, device: _Device, settings: list[Setting], default_ms: int) -> None:
    """Raise the agent's own timeouts to the longest that Pacemaker allows for an action of the device.

    Under Pacemaker, the agents of fence-agents turn their own timeouts off, unless disable_timeout is false.
    """
    log = draft.log
    limits_ms = {
        setting.name: log.parse_value(setting, parse_duration_ms, 0) or default_ms for setting in settings
    }
    limits_ms.setdefault("pcmk_off_timeout" if device.is_off else "pcmk_reboot_timeout", default_ms)
    limit_s = round_up_to_seconds(max(limits_ms.values()))
    if device.agent in _WITHOUT_AGENT_TIMEOUTS or not parse_boolean(
        device.options.get("disable_timeout", "1")
    ):
        for setting in settings:
            log.add_difference(setting.source, f"{setting.name} is left out: the agent's own timeouts apply")
        return
    for name in _AGENT_TIMEOUTS:
        own_s = read_integer(device.options.get(name, "")) or 0
        device.options[name] = str(max(own_s, min(limit_s, RUN_S_MAX)))
    for setting in settings:
        log.add_exact(setting.source, f"the agent's {', '.join(_AGENT_TIMEOUTS)}")
    if limit_s > RUN_S_MAX:
        log.add_difference(device.source, f"a fence agent may run for {RUN_S_MAX} s, not for {limit_s} s")


def _translate_watchdog(draft: Draft, devices: dict[str, _Device]) -> dict[str, _Device]:
    """Return the device that replaces sbd's watchdog fencing, if the cluster uses that."""
    has_sbd = draft.properties.take("have-watchdog")
    timeout = draft.properties.take("fencing-watchdog-timeout", "stonith-watchdog-timeout")
    if timeout is None or parse_duration_ms(timeout.value) == 0:
        if (
            has_sbd
            and parse_boolean(has_sbd.value)
            and all(device.agent != "fence_sbd" for device in devices.values())
        ):
            draft.log.add_difference(
                has_sbd.source, "sbd cannot watch Standfast; use Standfast's own watchdog instead"
            )
        return {}
    if len(draft.nodes) == 2 and not draft.has_quorum_device:
        draft.log.add_difference(
            timeout.source, "watchdog fencing is left out: two nodes need a quorum device for it"
        )
        return {}
    draft.log.add_difference(
        timeout.source,
        "fence_watchdog replaces sbd, with other timing; disable sbd, and give Standfast the watchdog",
    )
    declared = [device for device in devices.values() if device.agent == WATCHDOG]
    plugs = {node.name: [node.name] for node in draft.nodes}
    source = Source("fence device", "watchdog", timeout.source.line)
    device = declared[0] if declared else _Device(source=source, agent=WATCHDOG, options={}, plugs=plugs)
    device.priority = -INFINITY
    device.options |= {"lease": "1"} if draft.has_quorum_device else {}
    return {device.source.id: device}


def _list_methods(draft: Draft, node: NodeDraft, devices: dict[str, _Device]) -> dict[str, list[_Device]]:
    """Return a node's methods by name: its fencing levels, or else one method for each device."""
    usable = {name: device for name, device in devices.items() if node.name in device.plugs}
    selected = [
        (rank, level) for level in draft.cib.fencing_levels if (rank := _rank_level(draft, level, node))
    ]
    if not selected:
        ranked = sorted(usable.values(), key=lambda device: -device.priority)
        return {device.source.id: [device] for device in ranked}
    methods: dict[str, list[_Device]] = {}
    best = max(rank for rank, _ in selected)
    for level in sorted((level for rank, level in selected if rank == best), key=lambda level: level.index):
        if missing := [name for name in level.devices if name not in usable]:
            draft.log.add_difference(
                level.source,
                f"the level is left out for {node.name}, which {', '.join(missing)} cannot fence",
            )
        else:
            draft.log.add_exact(level.source, "fence method")
            methods.setdefault(f"level{level.index}", []).extend(usable[name] for name in level.devices)
    return methods


def _rank_level(draft: Draft, level: FencingLevel, node: NodeDraft) -> int:
    """Return 0 if a level does not select the node, and otherwise more for a more specific selector."""
    if level.target:
        return 3 * (level.target.lower() == node.name.lower())
    if not level.pattern:
        return int(node.attributes.get(level.attribute) == level.value)
    pattern = compile_pattern(level.pattern)
    if pattern is None:
        draft.log.add_unsupported(
            level.source, "the pattern is invalid or too complex; name the nodes instead"
        )
    return 2 * bool(pattern and pattern.search(node.name))


def _build_fence(draft: Draft, node: NodeDraft, methods: dict[str, list[_Device]]) -> list[Element]:
    """Return the node's <fence>, or nothing if it has no method."""
    elements = [
        draft.build_element(
            "method",
            {"name": name},
            [step for device in method for step in _build_steps(draft, device, node)],
        )
        for name, method in methods.items()
    ]
    return [draft.build_element("fence", {}, elements)] if elements else []


def _add_methods(draft: Draft, node: NodeDraft, methods: dict[str, list[_Device]]) -> None:
    fabric = {device.source.id: device for method in methods.values() for device in method if device.unfences}
    node.children += _build_fence(draft, node, methods)
    if fabric:
        steps = [
            step for device in fabric.values() for step in _build_steps(draft, device, node, action="on")
        ]
        node.children.append(draft.build_element("unfence", {}, steps))


def _build_steps(draft: Draft, device: _Device, node: NodeDraft, action: str = "") -> list[Element]:
    """Return one <device> for each of the node's plugs."""
    plugs = [{device.plug_option: plug} for plug in device.plugs[node.name]] if device.plug_option else [{}]
    is_off = device.is_off and not device.unfences and device.agent != WATCHDOG
    return [
        draft.build_element(
            "device",
            {
                "name": device.source.id,
                **plug,
                "action": action or ("off" if is_off else None),
                "delay": None if action or number else device.delays.get(node.name),
            },
            origin=device.source,
        )
        for number, plug in enumerate(plugs)
    ]
