"""Checks that this node could take over each volume group in cluster.conf. Source: vgs(8), lvmsystemid(7)."""

import os
import subprocess
from collections.abc import Iterator, Sequence

from standfast.cli.doctor.findings import Finding, Grade
from standfast.conf.syntax.document import Element
from standfast.linux.programs import run_program
from standfast.resources.drbd_config import RESOURCE_PARAMETERS
from standfast.this_machine.volume_groups import (
    NO_SYSTEM_ID_REMEDY,
    format_lvm_devices_file_hint,
    parse_system_id,
)

ANSWER_S_MAX = 30.0
# --readonly takes no lock and never repairs metadata, which another node may be writing.
_REPORT = ("vgs", "--foreign", "--readonly", "--noheadings", "--separator", "/", "-o")


def check_lvm(resources: Sequence[Element], path: str) -> Iterator[Finding]:
    """Yield findings for the lvm resources in cluster.conf. `path` is a search path for programs."""
    wanted: dict[str, set[str]] = {}
    for element in resources:
        if element.name.lower() == "lvm" and (group := (element.get("vg_name") or "").strip()):
            wanted.setdefault(group, set()).add((element.get("lv_name") or "").strip())
    if not wanted:
        return
    if os.geteuid() != 0:
        yield Finding(Grade.WARNING, "lvm", "the volume groups were not checked", "run this as root")
        return
    try:
        groups = {row[0]: row for row in _read_report(path, "vg_name", "vg_systemid", "vg_missing_pv_count")}
        volumes = _read_report(path, "vg_name", "lv_name")
        own_id = parse_system_id(_run_lvm(path, "systemid"))
    except FileNotFoundError:
        return  # reported with the other missing programs
    except (OSError, subprocess.TimeoutExpired):
        yield Finding(Grade.WARNING, "lvm", "the volume groups cannot be listed", "see: vgs --foreign")
        return
    has_drbd = any(element.name.lower() in RESOURCE_PARAMETERS for element in resources)
    for group, names in sorted(wanted.items()):
        if group not in groups:
            yield _report_missing_volume_group(group, has_drbd=has_drbd)
            continue
        absent = [name for name in sorted(names) if name and [group, name] not in volumes]
        findings = list(_check_volume_group(groups[group], absent, own_id))
        yield from findings or [Finding(Grade.OK, "lvm", f"volume group {group} is visible on this node")]


def _report_missing_volume_group(group: str, *, has_drbd: bool) -> Finding:
    what = f"volume group {group} is not visible on this node"
    if has_drbd:
        what += " (expected if it is on a DRBD device that is secondary here)"
    remedy = format_lvm_devices_file_hint(group) or "check its disks, and the filters in /etc/lvm/lvm.conf"
    return Finding(Grade.WARNING, "lvm", what, remedy)


def _check_volume_group(row: Sequence[str], absent: Sequence[str], own_id: str) -> Iterator[Finding]:
    group, system_id, missing_disks = row
    if system_id and not own_id:
        what = f"volume group {group} has the system ID {system_id}, and this node has none"
        yield Finding(Grade.ERROR, "lvm", what, NO_SYSTEM_ID_REMEDY)
    if missing_disks != "0":
        what = f"volume group {group} lacks {missing_disks} of its disks on this node"
        yield Finding(Grade.ERROR, "lvm", what, format_lvm_devices_file_hint(group) or "see: pvs --foreign")
    for name in absent:
        yield Finding(Grade.ERROR, "lvm", f"volume group {group} has no volume {name}", "correct lv_name")


def _read_report(path: str, *fields: str) -> list[list[str]]:
    rows = (line.strip().split("/") for line in _run_lvm(path, *_REPORT, ",".join(fields)).splitlines())
    return [row for row in rows if len(row) == len(fields)]


def _run_lvm(path: str, *words: str) -> str:
    return run_program(("lvm", *words), timeout_s=ANSWER_S_MAX, env={"PATH": path, "LC_ALL": "C"}).stdout
