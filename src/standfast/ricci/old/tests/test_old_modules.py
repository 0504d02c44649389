"""What the modules do with a node on which no cluster runs: its files, and the system's programs, which are scripts here."""

import asyncio
import json
import os
import stat
import time
from pathlib import Path

import pytest
from lxml import etree

from standfast.ricci.old.call import (
    BadCallError,
    FunctionError,
    build_boolean_variable,
    build_int_variable,
    build_string_list_variable,
    build_string_variable,
    build_xml_list_variable,
    build_xml_variable,
    read_arguments,
)
from standfast.ricci.old.cluster_module import ClusterModule
from standfast.ricci.old.document import Tag, serialize_document
from standfast.ricci.old.log_module import LogModule
from standfast.ricci.old.machine import LocalMachine
from standfast.ricci.old.reboot_rpm_modules import rpm_module
from standfast.ricci.old.service_commands import ServiceAction, build_action_commands, find_service
from standfast.ricci.old.service_module import ServiceModule
from standfast.ricci.old.xml_reader import parse
from standfast.wire.control.protocol import ServiceStatus

CONF = """<cluster config_version="2" name="c"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes>
<fencedevices><fencedevice name="p" agent="fence_ipmilan" passwd="{}"/></fencedevices></cluster>"""
EMPTY = """<cluster config_version="1" name="c"><fence_daemon/><clusternodes/><cman/><fencedevices/>
<rm><failoverdomains/><resources/></rm></cluster>"""  # what ccs --createcluster sends
SCRIPT = '#!/bin/sh\necho "$0 $*" >>"{}"\n{}\n'


class Node:
    """A node below a folder."""

    def __init__(self, folder: Path):
        self.folder = folder
        self.machine = LocalMachine({"STANDFAST_PREFIX": str(folder), "PATH": os.environ["PATH"]})
        self.conf = Path(self.machine.paths.cluster_conf)
        self.cluster = ClusterModule(self.machine)

    def has_program(self, name, script=""):
        """Install a program of the system."""
        path = self.folder / "usr/bin" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(SCRIPT.format(self.folder / "calls", script))
        path.chmod(0o755)

    @property
    def calls(self):
        """What was asked of them."""
        return (self.folder / "calls").read_text().replace(f"{self.folder}/usr/bin/", "").splitlines()


@pytest.fixture
def node(tmp_path):
    return Node(tmp_path)


def call(functions, name, *variables):
    """Call one function, and return its variables by name."""
    return {
        tag.get("name"): tag for tag in asyncio.run(functions[name](read_arguments(Tag("c", {}, variables))))
    }


def set_conf(node, conf, **options):
    variables = [build_boolean_variable(name, value=value) for name, value in options.items()]
    return call(
        node.cluster.functions,
        "set_cluster.conf",
        build_xml_variable("cluster.conf", parse(conf.encode())),
        *variables,
    )


@pytest.mark.parametrize("conf", [EMPTY, CONF.format("s&amp;&quot;&lt;$(x)")])
def test_cluster_conf_comes_back_as_it_was_sent(node, conf) -> None:
    set_conf(node, conf, propagate=True)
    got = call(node.cluster.functions, "get_cluster.conf")["cluster.conf"]
    assert got.children == (parse(conf.encode()),)
    assert stat.S_IMODE(node.conf.stat().st_mode) == 0o640


def test_without_cluster_conf_the_document_is_empty(node) -> None:
    assert call(node.cluster.functions, "get_cluster.conf") == {
        "cluster.conf": build_xml_variable("cluster.conf", None)
    }
    assert call(node.cluster.functions, "status")["status"].children == (
        Tag("cluster", {"cluster_version": "6"}),
    )


@pytest.mark.parametrize(
    ("conf", "because"),
    [
        ("<custer/>", "no cluster tag"),
        ('<cluster config_version="1"/>', "no cluster name"),
        ('<cluster name="c"/>', "no config_version"),
        ('<cluster name="c" config_version="0"/>', "no config_version"),
        (CONF.format("****"), "replace it with the real password"),
    ],
)
def test_a_file_that_cannot_be_used_is_refused(node, conf, because) -> None:
    with pytest.raises(FunctionError, match=because):
        set_conf(node, conf)
    assert not node.conf.exists()


def test_existing_errors_can_be_repaired_one_at_a_time(node) -> None:
    node.conf.parent.mkdir(parents=True)
    node.conf.write_text(CONF.format("****"))
    set_conf(node, CONF.format("****").replace('"2"', '"3"'))
    assert 'config_version="3"' in node.conf.read_text()


def test_the_schema_that_ccs_checks_by_accepts_a_good_file(node) -> None:
    schema = call(node.cluster.functions, "get_cluster_schema")["schema"].children[0]
    rules = etree.RelaxNG(etree.fromstring(serialize_document(schema)))
    assert rules.validate(etree.fromstring(EMPTY))
    assert rules.validate(etree.fromstring(CONF.format("x")))
    assert not rules.validate(etree.fromstring(EMPTY.replace("fence_daemon", "fence_demon")))


def test_a_service_is_not_operated_without_a_cluster(node) -> None:
    with pytest.raises(FunctionError, match="web: the cluster is not running on this node; start it"):
        call(node.cluster.functions, "start_service", build_string_variable("servicename", "web"))


def test_the_key_for_virtual_machines(node) -> None:
    functions, key = node.cluster.functions, node.conf.with_name("fence_xvm.key")
    node.conf.parent.mkdir(parents=True)
    call(functions, "generate_xvm_key", build_int_variable("size", 128))
    assert (len(key.read_bytes()), stat.S_IMODE(key.stat().st_mode)) == (128, 0o600)
    with pytest.raises(FunctionError, match="delete it first"):
        call(functions, "generate_xvm_key")
    got = call(functions, "get_xvm_key")["key_base64"]
    call(functions, "delete_xvm_key")
    call(functions, "set_xvm_key", got)
    assert call(functions, "get_xvm_key")["key_base64"] == got
    with pytest.raises(FunctionError, match="invalid key"):
        call(functions, "set_xvm_key", build_string_variable("key_base64", "?"))
    with pytest.raises(BadCallError, match="128 to 4096"):
        call(functions, "generate_xvm_key", build_int_variable("size", 127))


@pytest.mark.parametrize(("script", "kind"), [("echo kvm", "kvm"), ("echo none; exit 1", "")])
def test_whether_the_node_is_a_guest(node, script, kind) -> None:
    node.has_program("systemd-detect-virt", script)
    found = call(node.cluster.functions, "virt_guest")
    assert (found["virt_guest"], found["kind"]) == (
        build_boolean_variable("virt_guest", value=bool(kind)),
        build_string_variable("kind", kind),
    )


def test_rhcs_daemons_map_to_parts_of_our_daemon(node) -> None:
    node.has_program("systemctl")
    service = ServiceModule(node.machine).functions
    wanted = build_xml_list_variable(
        "search", [Tag("service", {"name": name}) for name in ("rgmanager", "ricci", "sshd")]
    )
    found = call(service, "query", wanted)["result"].children
    assert [(t.get("name"), t.get("enabled"), t.get("running")) for t in found] == [
        ("rgmanager", "true", "false"),
        ("ricci", "true", "true"),
    ]
    listed = call(service, "list", build_boolean_variable("description", value=True))["services"].children
    assert [t.get("name") for t in listed if t.name == "set"] == ["Cluster Base", "Cluster Service Manager"]
    assert all(t.get("description") for t in listed)


def test_only_the_clusters_daemons_can_be_changed(node) -> None:
    node.has_program("systemctl")
    service = ServiceModule(node.machine).functions
    call(service, "disable", build_xml_list_variable("services", [Tag("set", {"name": "Cluster Base"})]))
    assert node.calls == ["systemctl disable standfastd.service"]
    for name, because in {"sshd": "no such service: sshd", "ricci": "cannot disable itself"}.items():
        with pytest.raises(FunctionError, match=because):
            call(service, "disable", build_xml_list_variable("services", [Tag("service", {"name": name})]))
    with pytest.raises(FunctionError, match="no such service set"):
        call(
            service, "stop", build_xml_list_variable("services", [Tag("set", {"name": "Clustered Storage"})])
        )


def test_the_log_is_the_journal_of_the_clusters_programs(node) -> None:
    now_us = time.time_ns() // 1000
    lines = [
        {
            "__REALTIME_TIMESTAMP": str(now_us - 5_000_000),
            "MESSAGE": 'a "b" <c>',
            "SYSLOG_IDENTIFIER": "corosync",
            "_PID": "7",
        },
        {"__REALTIME_TIMESTAMP": str(now_us - 9_000_000), "MESSAGE": [104, 105, 255]},
        {"__REALTIME_TIMESTAMP": "x"},
    ]
    node.has_program("journalctl", "cat <<'END'\n" + "\n".join(map(json.dumps, lines)) + "\nEND")
    log = LogModule(node.machine).functions
    found = call(log, "get", build_int_variable("age", 60), build_string_list_variable("tags", []))[
        "log_entries"
    ].children
    assert [(t.get("msg"), t.get("domain"), t.get("pid")) for t in found] == [
        ('a "b" <c>', "corosync", "7"),
        ("hi\ufffd", "", ""),
    ]
    assert 5 <= int(found[0].get("age")) < 60
    assert "--identifier=corosync " in node.calls[0]
    call(
        log,
        "get",
        build_int_variable("age", 60),
        build_string_list_variable("tags", [" Kernel", "cluster service manager"]),
    )
    assert node.calls[1].endswith("--identifier=kernel --identifier=standfastd")
    with pytest.raises(BadCallError, match="missing age"):
        call(log, "get")


def test_below_a_prefix_the_machines_own_programs_are_out_of_reach(node) -> None:
    done = asyncio.run(node.machine.run(("systemctl", "reboot")))
    assert done.status == 127


def test_nothing_is_installed_from_afar() -> None:
    install = rpm_module()
    assert call(install, "install") == {}
    assert (
        call(install, "install", build_xml_list_variable("sets", [Tag("set", {"name": "Cluster Base"})]))
        == {}
    )
    with pytest.raises(FunctionError, match="telnetd: remote installation is not supported"):
        call(install, "install", build_xml_list_variable("rpms", [Tag("rpm", {"name": "telnetd"})]))


@pytest.mark.parametrize(
    ("wish", "state", "commands"),
    [
        (ServiceAction.START, "failed", ["-d service:web", "-e service:web -m b"]),
        (ServiceAction.START, "disabled", ["-e service:web -m b"]),
        (ServiceAction.START, "started", ["-r service:web -m b"]),
        (ServiceAction.STOP, "started", ["-d service:web"]),
        (ServiceAction.STOP, "failed", ["-d service:web"]),
        (ServiceAction.STOP, "stopped", []),
        (ServiceAction.RESTART, "started", ["-R service:web"]),
        (ServiceAction.RESTART, "failed", ["-d service:web", "-e service:web -m b"]),
        (ServiceAction.MIGRATE, "started", ["-M service:web -m b"]),
    ],
)
def test_commands_depend_on_the_service_state(wish, state, commands) -> None:
    service = ServiceStatus(
        name="service:web", state=state, owner=None, last_owner=None, restarts=0, transition_s=0
    )
    assert [" ".join(command) for command in build_action_commands(wish, service, "b")] == [
        f"clusvcadm {c}" for c in commands
    ]
    assert find_service("web", [service]) is find_service("service:web", [service]) is service
    assert find_service("eb", [service]) is None
