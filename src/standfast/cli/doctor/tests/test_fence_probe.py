"""Where the doctor tries a fence device, and which programs it looks for: as the device's agent would."""

import socket
import threading
from pathlib import Path

import pytest

from standfast.cli.doctor.fence_probe import get_device_port, list_required_programs, probe_fence_devices
from standfast.conf.syntax.document import Element
from standfast.resources.agent import AgentMetadata, Parameter

TELNET = {
    "ipport": "23",
    "ssh": None,
    "secure": None,
    "ssh_path": "/usr/bin/ssh",
    "telnet_path": "/usr/bin/telnet",
}
SSH = {"ipport": "22", "ssh": "1", "ssh_path": "/usr/bin/ssh"}
WEB = {"ipport": "80", "ssl": None, "ssl_insecure": None}
IPMI = {"ipport": "623", "ipmitool_path": "/usr/bin/ipmitool"}
SNMP = {"ipport": "161", "snmpget_path": "/usr/bin/snmpget"}


def agent(defaults: dict[str, str | None]) -> AgentMetadata:
    return AgentMetadata(
        type="fence_x", parameters=tuple(Parameter(name=n, default=d) for n, d in defaults.items())
    )


def device(**options: str) -> Element:
    return Element(name="fencedevice", attributes=tuple(options.items()))


@pytest.mark.parametrize(
    ("defaults", "options", "port", "packages"),
    [
        (TELNET, {}, 23, ["telnet"]),
        (TELNET, {"secure": "1"}, 22, ["openssh-client"]),
        (TELNET, {"ssh": "on", "ipport": "2222"}, 2222, ["openssh-client"]),
        (SSH, {}, 22, ["openssh-client"]),
        (WEB, {}, 80, []),
        (WEB, {"ssl-insecure": "1"}, 443, []),
        (IPMI, {}, 623, ["ipmitool"]),
        (SNMP, {}, 161, ["snmp"]),
        ({}, {}, None, []),
    ],
)
def test_device_is_reached_as_its_agent_reaches_it(
    defaults: dict[str, str | None], options: dict[str, str], port: int | None, packages: list[str]
) -> None:
    assert get_device_port(device(**options), agent(defaults)) == port
    assert [package for _, package in list_required_programs(device(**options), agent(defaults))] == packages


def install(folder: Path, name: str, port: int, path: str) -> None:
    """Write a fence agent that says to which port it connects, and with which program, which is missing."""
    program = folder / name
    program.write_text(
        f"""#!/bin/sh
        cat <<'.'
        <resource-agent name="{name}"><parameters>
        <parameter name="ipport"><content type="integer" default="{port}"/></parameter>
        <parameter name="{path}"><content type="string" default="{folder}/{path}"/></parameter>
        </parameters><actions><action name="off"/></actions></resource-agent>
        """,
        encoding="utf-8",
    )
    program.chmod(0o755)


def test_devices_are_tried_without_a_login(tmp_path: Path) -> None:
    """One device listens, one port is closed, one board answers a ping, and one agent is not installed."""
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.socket() as closed,  # bound and not listening: nobody else gets it
        socket.socket(type=socket.SOCK_DGRAM) as board,
    ):
        closed.bind(("127.0.0.1", 0))
        board.bind(("127.0.0.1", 0))
        answering = threading.Thread(target=lambda: board.sendto(b"pong", board.recvfrom(64)[1]))
        answering.start()
        install(tmp_path, "fence_pdu", listener.getsockname()[1], "telnet_path")
        install(tmp_path, "fence_board", board.getsockname()[1], "ipmitool_path")
        port = closed.getsockname()[1]
        devices = (
            device(name="on", agent="fence_pdu", ipaddr="127.0.0.1"),
            device(name="off", agent="fence_pdu", ipaddr="127.0.0.1", ipport=str(port)),
            device(name="bmc", agent="fence_board", ip="127.0.0.1"),
            device(name="gone", agent="fence_gone", ip="127.0.0.1", ipport=str(port)),
            device(name="hand", agent="fence_pdu"),
        )
        tried, missing = probe_fence_devices(devices, {"PATH": str(tmp_path)})
        answering.join()
    assert [(one.name, one.refusal) for one in tried] == [
        ("on", ""),
        ("off", "Connection refused"),
        ("bmc", ""),
    ]
    assert missing == (("ipmitool_path", "ipmitool"), ("telnet_path", "telnet"))
