"""Every setting of cluster.conf that has an effect can be set with a command, or is excused with a reason."""

import io
import shlex
from pathlib import Path

import pytest

from standfast.command_line.dispatch import dispatch_command
from standfast.conf.checks.settings_without_effect import OBSOLETE, RENAMED, UNIMPLEMENTED
from standfast.conf.resource_manager import ACTION_ATTRIBUTES, VM_ATTRIBUTES
from standfast.conf.service_attributes import SERVICE_ATTRIBUTES
from standfast.conf.syntax.document import walk
from standfast.conf.syntax.grammar import (
    INTERFACE_GENERATED,
    SHAPES,
    TOTEM_GONE,
    AttributeType,
    get_grammar_key,
)
from standfast.conf.syntax.parse import parse
from standfast.resources.special_attributes import SPECIAL_ATTRIBUTES

pytestmark = pytest.mark.computing

A, B, C = "127.0.0.1", "127.0.0.2", "127.0.0.3"
CONF = f"""\
<cluster name="shop" config_version="1">
  <clusternodes>
    <clusternode name="{A}" nodeid="1"/><clusternode name="{B}" nodeid="2"/>
    <clusternode name="{C}" nodeid="3"><capacity cpu="4"/></clusternode>
  </clusternodes>
  <fencedevices/>
  <rm>
    <failoverdomains><failoverdomain name="east"><failoverdomainnode name="{C}"/></failoverdomain></failoverdomains>
    <service name="web"><systemd name="nginx" unit="nginx"/></service>
    <clone primaries="1"><service name="db"><postgresql-replica name="db" directory="/srv/db"/></service></clone>
  </rm>
</cluster>
"""
ANY = "*"  # stands for the attributes of an element that takes any
LINK = f"cluster link add {A}=127.0.1.1 {B}=127.0.1.2 {C}=127.0.1.3"
DEVICE = "fence device add d fence_manual"

# By element, or by ELEMENT@ATTRIBUTE. {} becomes ATTRIBUTE=VALUE, and replaces a setting of that name in the command.
COMMANDS = {
    "": "config set cluster.{}",
    **{name: f"config set {name}.{{}}" for name in ("cman", "totem", "fence_daemon", "rm", "logging")},
    **{name: f"config set {name}.{{}}" for name in ("quorumd", "dlm", "gfs_controld")},
    "quorumd/heuristic": "config set heuristic.1.program=/bin/true heuristic.1.{}",
    "quorumd net": "cluster quorum device add 127.0.0.9 --port 5403 --algorithm lms --tls on --tie-breaker lowest",
    "dlm/mount": "config set mount./srv/a.device=/dev/a mount./srv/a.{}",
    "dlm/mount@mountpoint": "config set mount./srv/a.device=/dev/a",
    **dict.fromkeys(
        ("dlm/lockspace", "lockspace/master"), f"config set lockspace.a.nodir=1 lockspace.a.master.{A}=2"
    ),
    "iscsi/import": "config set iscsi.a.portal=127.0.0.9 iscsi.a.target=iqn.2005-03.com.example:a iscsi.a.lun=1 "
    "iscsi.a.initiator=system iscsi.a.chap_user=u iscsi.a.chap_password=0123456789ab iscsi.a.timeout=9",
    "logging/logging_daemon": "config set logging.quorum.{}",
    **dict.fromkeys(
        ("logging/logging_daemon@name", "logging/logging_daemon@subsys"), "config set logging.quorum.debug=on"
    ),
    "events/event": "config set event.a.file=/a.py event.a.{}",
    "events/event@name": "config set event.a.file=/a.py",
    "rm/resource-defaults": "config set defaults.fs.force_unmount=1",
    "totem/interface": "cluster link set 0 {}",
    "totem/interface@linknumber": "cluster link set 0 knet_link_priority=1",
    "clusternode/altname": f"{LINK} port=5410",
    "clusternodes/clusternode": f"node set {A} {{}}",
    "clusternode/attribute": f"node set {A} attribute.site=a",
    "clusternode/capacity": f"node set {A} capacity.memory=8G",
    "fencedevices/fencedevice": f"{DEVICE} delay=1",
    **dict.fromkeys(("fence/method", "method/device"), f"{DEVICE} --method m --node {A} delay=1"),
    "unfence/device": f"{DEVICE} --node {A} unfence.delay=1",
    **dict.fromkeys(
        ("failoverdomains/failoverdomain", "failoverdomain/failoverdomainnode"),
        f"constraint domain add d {A}:1 restricted=1 nofailback=1",
    ),
    "healthchecks/healthcheck": "node healthcheck add up script=true {}",
    "healthchecks/healthcheck@attribute": "node healthcheck add up script=true",
    **{f"healthchecks/healthcheck@{name}": "node healthcheck add up {}" for name in ("ping", "link")},
    "rm/clone": "service set db replication=degrade {}",
    **{f"rm/clone@{name}": "service set db {}" for name in ("copies", "notify")},
    "rm/clone@primaries": "service set db primaries=2",
    "cman@last_man_standing": "config set wait_for_all=1 {}",
    **{f"service/{kind}": f"constraint add web {kind} db {{}}" for kind in ("colocate", "separate", "after")},
    **{
        f"service/{kind}@service": f"constraint add web {kind} db"
        for kind in ("colocate", "separate", "after")
    },
    **{
        f"service/{kind}@for": f"constraint add db {kind} web {{}}"
        for kind in ("colocate", "separate", "after")
    },
    **{f"service/{kind}": f"constraint add db {kind} attribute=a {{}}" for kind in ("require", "prefer")},
    **{
        f"service/{kind}@{name}": f"constraint add db {kind} attribute=a min=1 for=primary"
        for kind in ("require", "prefer")
        for name in ("attribute", "for")
    },
    "service/demand": "service set web demand.cpu=1",
    "rm/clone@upstream": "service set db replication=strict upstream_identity=7 {}",
    "rm/service": "service set web {}",
    "rm/vm": "service create vm:guest {}",
    "service/systemd": "resource set web nginx {}",
    "postgresql-replica/action": "resource set db db monitor.primary.10.interval=9 monitor.primary.10.timeout=9",
    "resources/fs": "resource add web fs device=/dev/a mountpoint=/srv/a --shared",
}
VALUES = {  # where the type does not imply a valid value
    "keyfile": "/key",
    "nosync": C,
    "noread": C,
    "logfile": "/log",
    "override_path": "/fifo",
    "port": "5410",
    "expected_votes": "3",
    "name": "127.0.0.9",
    "address": "127.0.0.9",
    "nodeid": "9",
    "two_node": "0",
    "consensus": "9000",
    "stall_tolerance": "3s",
    "token": "5000",
    "tko": "10",
    "depend": "db",
    "domain": "east",
    "ping": "127.0.0.9",
    "link": "lo",
    "replication": "strict",
    "class": "node",
    "device": "/dev/a",
    "file": "/b.py",
    "program": "/bin/false",
}
EXCUSES = {
    "every change sets it": ("@config_version",),
    "standfast storage enable sets it, which needs a running cluster": (
        "quorumd@enabled",
        "dlm@enabled",
        "clvmd@enabled",
    ),
    "it follows from the algorithm, and only that value is accepted": ("quorumd net@votes",),
    'it selects the element "quorumd net"': ("quorumd@model",),
    "it is the earlier name of linknumber": ("totem/interface@ringnumber",),
    "only RHCS displays it": ("@alias",),
    "it is a note of the console, without effect on the cluster": (
        "failoverdomains/failoverdomain@replaces",
    ),
    "corosync 3 does not use it": (
        *(f"totem@{name}" for name in TOTEM_GONE),
        *(f"totem/interface@{name}" for name in INTERFACE_GENERATED),
        *(
            f"cman/{kind}@{name}"
            for kind in ("multicast", "altmulticast")
            for name in SHAPES[f"cman/{kind}"].attributes
        ),
        "clusternode/altname@mcast",
    ),
}


def list_effective_settings() -> list[str]:
    """Return ELEMENT@ATTRIBUTE for the grammar and for the tree of services, without the settings that are ignored."""
    attributes = {
        path: [*shape.attributes, *([ANY] if shape.is_open else [])] for path, shape in SHAPES.items()
    }
    attributes |= {
        "rm/service": [one.name for one in SERVICE_ATTRIBUTES],
        "rm/vm": sorted(VM_ATTRIBUTES),
        "service/systemd": list(SPECIAL_ATTRIBUTES),
        "postgresql-replica/action": sorted(ACTION_ATTRIBUTES),
        "resources/fs": [ANY],
    }
    ignored = {*OBSOLETE, *UNIMPLEMENTED, *RENAMED}
    return [
        f"{path}@{name}"
        for path, names in attributes.items()
        for name in names
        if ignored.isdisjoint((path, f"{path.rpartition('/')[2]}/@{name}"))
    ]


def choose_value(path: str, name: str) -> str:
    schema = SHAPES[path].attributes.get(name) if path in SHAPES else None
    schema = next(
        (one.syntax for one in SERVICE_ATTRIBUTES if path == "rm/service" and one.name == name), schema
    )
    if name in VALUES or schema is None:
        return VALUES.get(name, "1")
    return schema.words[0] if schema.kind is AttributeType.WORD else str(schema.least or 1)


def read_settings(file: Path) -> set[tuple[str, str]]:
    """Return the ELEMENT@ATTRIBUTE and value of everything in a file."""
    root = parse("file", file.read_bytes()).root
    elements = [("", root)] + [
        (get_grammar_key(one.name if parent is root else f"{parent.name}/{one.name}", one.get("model")), one)
        for parent in walk(root)
        for one in parent.elements()
    ]
    return {
        pair
        for path, one in elements
        for pair in (
            *((f"{path}@{name}", value) for name, value in one.attributes),
            *(
                (f"{path}@{ANY}", name)
                for inner in walk(one)
                for name, _ in inner.attributes
                if name not in {"name", "agent", "action"}
            ),
        )
    }


EXCUSED = {setting for settings in EXCUSES.values() for setting in settings}


@pytest.mark.parametrize("setting", [one for one in list_effective_settings() if one not in EXCUSED])
def test_setting_can_be_set_without_xml(tmp_path: Path, setting: str) -> None:
    path, _, name = setting.partition("@")
    command = COMMANDS.get(setting) or COMMANDS.get(path)
    assert command, "extend a command so that it sets this, and add it to COMMANDS; or add an excuse"
    line = command.replace("{}", f"{name}={choose_value(path, name)}")
    words = {
        word.partition("=")[0] if "=" in word else number: word
        for number, word in enumerate(shlex.split(line))
    }
    file, err = tmp_path / "cluster.conf", io.StringIO()
    file.write_text(CONF)
    before = read_settings(file)
    force = [] if "quorum device" in line else ["--force"]
    status = dispatch_command("standfast", [*words.values(), *force, "-f", str(file)], io.StringIO(), err)
    assert status == 0, err.getvalue()
    assert setting in dict(read_settings(file) - before)


def test_no_excuse_is_obsolete() -> None:
    assert set(list_effective_settings()) >= EXCUSED
