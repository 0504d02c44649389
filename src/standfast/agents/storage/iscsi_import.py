"""The iscsi-import resource: logs in to a target with open-iscsi, and links /dev/disk/iscsi/NAME to one of its disks.

The daemon also runs this agent for each <import> of <iscsi>. Source: iscsiadm(8), iscsid.conf.
"""

import os
import re
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import TextIO

from standfast.agents import contract
from standfast.agents.cluster_members import read_members
from standfast.agents.contract import Exit, OperationError, parameter
from standfast.agents.programs import run_checked, run_program, summarize_failure
from standfast.agents.storage.iscsi_common import load_kernel_modules, read_cluster, report_os_errors
from standfast.conf.own_node import find_own_node
from standfast.conf.storage import iscsi
from standfast.linux.block_device import find_multipath_map, is_in_use
from standfast.linux.iscsi_sessions import (
    find_session,
    get_interface_name,
    list_session_disks,
    read_import_state,
)
from standfast.linux.waiting import wait_until
from standfast.wire.storage import Condition

_DATABASES = (Path("/etc/iscsi"), Path("/var/lib/iscsi"))  # depends on the distribution
_LOGIN_DENIED = 24  # exit status of iscsiadm
_COMMAND_S_MAX = 90.0
_DEVICE_S_MAX = 30.0
_RELEASE_S_MAX = 5.0
_POLL_S = 0.1


def start(env: Mapping[str, str], out: TextIO) -> None:
    """Log in unless there is a session, and create the link."""
    values = contract.parameters(env)
    link = Path(iscsi.LINK_DIRECTORY, values["name"])
    with report_os_errors(f"import {values['target']}"):
        if find_session(values["name"]) is None:
            link.unlink(missing_ok=True)
            _log_in(env)
        session = find_session(values["name"])
        if session and read_import_state(values).condition is Condition.INACTIVE:
            host = (session / "device").resolve().parent.name
            Path("/sys/class/scsi_host", host, "scan").write_text(f"- - {int(values.get('lun') or 0)}")

        def create_link() -> bool:
            state = read_import_state(values)
            if state.condition is Condition.INACTIVE and (
                destination := _find_link_destination(state.device)
            ):
                link.parent.mkdir(parents=True, exist_ok=True)
                link.unlink(missing_ok=True)
                link.symlink_to(destination)
            return state.condition in (Condition.OK, Condition.DEGRADED)

        wait_until(create_link, min(_DEVICE_S_MAX, contract.time_left_s(env)), _POLL_S)
    if (state := read_import_state(values)).condition is not Condition.OK:
        raise OperationError(Exit.GENERIC, state.detail)
    contract.log_line(out, f"imported {values['target']} as {link} ({state.device})")


def stop(env: Mapping[str, str], out: TextIO) -> None:
    """Log out, unless a disk of the session is in use."""
    name = parameter(env, "name")
    if (session := find_session(name)) is not None:
        disks = list_session_disks(session)
        remove_multipath_maps(disks)
        if not wait_until(lambda: not any(map(_is_disk_busy, disks)), _RELEASE_S_MAX, _POLL_S):
            text = f"the disk is still in use, so its session stays open; see: lsblk {' '.join(disks)}"
            raise OperationError(Exit.GENERIC, text)
        contract.retry_generic_errors(
            lambda: _log_out(name), _DEVICE_S_MAX, 1.0
        )  # refused while reconnecting
        contract.report_removed_by_stop(env, out, f"logged out of the iSCSI disk {name}")
    with report_os_errors("remove the import"):
        Path(iscsi.LINK_DIRECTORY, name).unlink(missing_ok=True)
        _delete_records(name)


def status(env: Mapping[str, str], out: TextIO) -> None:
    """Check the session. It has not failed while it reconnects within its timeout, as during a target's failover."""
    state = read_import_state(contract.parameters(env))
    if state.condition is Condition.BLOCKED:
        contract.warn(out, f"{contract.get_instance_name(env)}: {state.detail}")
    elif state.condition is not Condition.OK:
        raise OperationError(
            Exit.GENERIC if find_session(parameter(env, "name")) else Exit.NOT_RUNNING, state.detail
        )


def remove_multipath_maps(disks: Collection[str], sysfs: Path = Path("/sys/block")) -> None:
    """Remove the maps that multipathd has put on these disks alone. multipath refuses to remove one that is in use."""
    for disk in disks:
        found = find_multipath_map(sysfs / Path(disk).name)
        if found and set(found.paths) <= set(disks):
            run_program(("multipath", "-f", found.name), package="multipath-tools", limit_s=_COMMAND_S_MAX)


def _log_in(env: Mapping[str, str]) -> None:
    name, portal = parameter(env, "name"), iscsi.normalize_portal(parameter(env, "portal"))
    interface = ("--interface", get_interface_name(name))
    node = ("node", *interface, "--targetname", parameter(env, "target"), "--portal", f"{portal},1")
    initiator = parameter(env, "initiator") or _derive_initiator_name(env)
    load_kernel_modules("iscsi_tcp")
    _delete_records(name)
    _run_iscsiadm("iface", *interface, "--op=new")
    if initiator != iscsi.SYSTEM_INITIATOR:
        _run_iscsiadm(
            "iface", *interface, "--op=update", "--name=iface.initiatorname", f"--value={initiator}"
        )
    _run_iscsiadm(*node, "--op=new")
    _write_node_settings(env)
    result = run_program(
        ("iscsiadm", "--mode", *node, "--login"), package="open-iscsi", limit_s=_COMMAND_S_MAX
    )
    if result.returncode == _LOGIN_DENIED:
        text = (
            f"{portal} denied the login of initiator {initiator}; check the target's initiator list and CHAP"
        )
        raise OperationError(Exit.GENERIC, text)
    if result.returncode != 0:
        reported = re.search(r"reported error \(\d+ - (.*)\)", result.stderr)
        reason = reported[1] if reported else summarize_failure(result)
        text = f"cannot log in to {portal}: {reason}; check the portal, the target name and iscsid"
        raise OperationError(Exit.GENERIC, text)


def _write_node_settings(env: Mapping[str, str]) -> None:
    """Edit the node record directly, because iscsiadm accepts a password only on its command line."""
    settings = {
        "node.startup": "manual",
        "node.conn[0].startup": "manual",
        "node.session.nr_sessions": 1,
        "node.session.scan": "manual",  # or the disks of other imports from this target would appear twice
        "node.session.initial_login_retry_max": 1,
        "node.session.timeo.replacement_timeout": int(parameter(env, "timeout") or iscsi.DEFAULT_TIMEOUT_S),
    }
    if user := parameter(env, "chap_user"):
        settings["node.session.auth.authmethod"] = "CHAP"
        settings["node.session.auth.username"] = user
        settings["node.session.auth.password"] = parameter(env, "chap_password")
    records = _find_records("nodes/*/*", parameter(env, "name"))
    if not records:
        raise OperationError(
            Exit.GENERIC, f"iscsiadm created no node record in {_DATABASES[0]} or {_DATABASES[1]}"
        )
    for record in records:
        kept = [
            line for line in record.read_text().splitlines() if line.partition(" ")[0] not in ("#", *settings)
        ]
        record.chmod(0o600)
        record.write_text("\n".join((*kept, *(f"{key} = {value}" for key, value in settings.items()), "")))


def _log_out(name: str) -> None:
    if (session := find_session(name)) is not None:
        _run_iscsiadm("session", "--sid", session.name.removeprefix("session"), "--logout")


def _is_disk_busy(path: str) -> bool:
    """Return whether a disk is mounted or has holders. A disk that is offline cannot be opened to ask the kernel."""
    name = Path(path).name
    holders = (
        *Path("/sys/block", name).glob("holders/*"),
        *Path("/sys/block", name).glob(f"{name}*/holders/*"),
    )
    return bool(holders) or is_in_use(path)


def _derive_initiator_name(env: Mapping[str, str]) -> str:
    cluster = read_cluster(env)
    local = next((node.name for node in read_members(env).nodes if node.local), "")
    if (node := find_own_node(cluster, local, os.uname().nodename)) is None:
        raise OperationError(Exit.GENERIC, 'this machine is not in cluster.conf; set initiator="system"')
    return iscsi.build_initiator_name(cluster.name, node.name)


def _find_link_destination(device: str) -> Path | None:
    """Prefer udev's link, which disappears with the session, to a kernel name, which another disk may then get."""
    names = (
        Path("/dev/disk/by-path").glob("*-iscsi-*") if Path("/run/udev/control").exists() else [Path(device)]
    )
    return next((name for name in names if str(name.resolve()) == device and name.is_block_device()), None)


def _find_records(directory: str, name: str) -> list[Path]:
    return [
        path for database in _DATABASES for path in database.glob(f"{directory}/{get_interface_name(name)}")
    ]


def _delete_records(name: str) -> None:
    for mode, directory in (("node", "nodes/*/*"), ("iface", "ifaces")):
        if _find_records(directory, name):
            _run_iscsiadm(mode, "--interface", get_interface_name(name), "--op=delete")


def _run_iscsiadm(*arguments: str) -> None:
    run_checked(("iscsiadm", "--mode", *arguments), package="open-iscsi", limit_s=_COMMAND_S_MAX)


main = contract.build_agent_entry_point(iscsi.IMPORT, start, stop, status)

if __name__ == "__main__":
    contract.run(main)
