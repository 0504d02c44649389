"""The lvm resource: a volume group, or one volume of it, that is active on one node, whose name the group carries as a tag.

LVM itself lets every node that reaches the disks activate them, and change the group. So the tag is another's as long as
that node may still have a volume of the group, for whichever service.

Source: vgchange(8), lvchange(8), lvmreport(7).
"""

import os
import time
from collections.abc import Mapping
from pathlib import Path
from typing import TextIO

from msgspec import Struct

from standfast.agents.cluster_members import peers
from standfast.agents.contract import (
    Exit,
    OperationError,
    accept_parameters,
    is_precautionary,
    parameter,
    perform,
    refuse_removal,
    report_removal,
    run,
    say,
    warn,
)
from standfast.agents.programs import REPORT_BYTES_MAX, call, must, said
from standfast.agents.storage.selffence import or_fence
from standfast.decoding import UnreadableError, from_json
from standfast.this_machine.own_configuration import (
    list_own_volumes,
)
from standfast.wire.paths import PREFIX_VARIABLE

PACKAGE = "lvm2"
TAG = "standfast-owner-"  # what the tag of an owner begins with; its name in cluster.conf follows
RETURN_S = 30.0  # how long an owner whose daemon only just starts has to say that nothing of the group is active there


class _Volume(Struct, frozen=True):
    vg_name: str
    vg_tags: str = ""
    vg_autoactivation: str | None = None  # "" is no; LVM before 2.03.12 does not have it
    lv_name: str = ""
    lv_active: str = ""
    lv_skip_activation: str = (
        ""  # set for snapshots of thin volumes, which are not activated with their group
    )


class _Report(Struct, frozen=True):
    vg: tuple[_Volume, ...] = ()
    lv: tuple[_Volume, ...] = ()


class _Answer(Struct, frozen=True):
    report: tuple[_Report, ...]


def main(operation: str, env: Mapping[str, str], out: TextIO) -> int:
    """Run one operation of the lvm resource and return its exit code."""
    return perform("lvm", _OPERATIONS, operation, env, out)


def _names(env: Mapping[str, str]) -> tuple[str, str]:
    """Return the volume group, and one volume or ""."""
    return parameter(env, "vg_name"), parameter(env, "lv_name")


def _ask(program: str, fields: str, group: str) -> _Report:
    ended = call((program, "--reportformat", "json", "-o", fields, group), package=PACKAGE)
    if ended.returncode != 0:
        raise OperationError(Exit.NOT_INSTALLED, f'volume group "{group}" is not on this node: {said(ended)}')
    try:
        return from_json(ended.stdout, _Answer, bytes_max=REPORT_BYTES_MAX).report[0]
    except (UnreadableError, IndexError) as error:
        raise OperationError(Exit.GENERIC, f"cannot read what {program} says: {error}") from None


def _owners(group: str) -> list[str]:
    """Return the names of the nodes whose tags a group carries."""
    return [tag.removeprefix(TAG) for tag in _group(group).vg_tags.split(",") if tag.startswith(TAG)]


def _group(group: str) -> _Volume:
    """Return what LVM knows of a group. All fields are asked for, since a name that it does not know is an error."""
    (found,) = _ask("vgs", "vg_all", group).vg
    return found


def _volumes(group: str) -> tuple[_Volume, ...]:
    return _ask("lvs", "vg_name,lv_name,lv_active,lv_skip_activation", group).lv


def _inactive(group: str, volume: str) -> list[str]:
    """Return the volumes that should be active and are not."""
    found = _volumes(group)
    if volume:
        wanted = [each for each in found if each.lv_name == volume]
    else:
        wanted = [each for each in found if each.lv_skip_activation in {"", "0"}]
    if volume and not wanted:
        raise OperationError(Exit.NOT_INSTALLED, f'volume group "{group}" has no volume "{volume}"')
    return [each.lv_name for each in wanted if each.lv_active != "active"]


def _active(group: str, volume: str) -> list[str]:
    """Return the volumes that are active here: one, or "" for all."""
    return [v.lv_name for v in _volumes(group) if v.lv_active == "active" and volume in {"", v.lv_name}]


def _own_names(env: Mapping[str, str]) -> tuple[str, ...]:
    """Return by which names this node may have a group: the machine's and, last, that in cluster.conf."""
    return (os.uname().nodename, *(peer.name for peer in peers(env) if peer.local))


def _start(env: Mapping[str, str], out: TextIO) -> None:
    group, volume = _names(env)
    own = _own_names(env)
    for owner in _owners(group):
        if owner not in own:
            _take_over(env, group, owner, out)
    if not _owners(group):
        must(("vgchange", "--addtag", f"{TAG}{own[-1]}", group), package=PACKAGE)
    is_automatic = _group(group).vg_autoactivation
    if is_automatic is None:
        warn(out, f"{group} may become active at each boot; see auto_activation_volume_list in lvm.conf(5)")
    elif is_automatic:
        # Else the machine would activate it by itself when it boots, whoever has it then.
        must(("vgchange", "--setautoactivation", "n", group), package=PACKAGE)
    _activate(group, volume, "-ay")
    missing = _inactive(group, volume)
    if missing:
        raise OperationError(Exit.GENERIC, f"{group}: not active: {', '.join(missing)}; see: dmesg")


def _take_over(env: Mapping[str, str], group: str, owner: str, out: TextIO) -> None:
    """Remove the tag of a node that is gone; raises OperationError where the group may still be active there."""
    give_up = time.monotonic() + RETURN_S
    while True:
        peer = next((peer for peer in peers(env) if peer.name == owner), None)
        if owner not in _owners(group):
            return
        is_starting = peer is not None and peer.online and not peer.manager
        if not is_starting or time.monotonic() > give_up:
            break
        time.sleep(1)
    remove = ("vgchange", "--deltag", f"{TAG}{owner}", group)
    if peer is not None and not peer.online and not peer.victim:
        say(out, f"{group} was left by {owner}, and is taken over")
        must(remove, package=PACKAGE)
        return
    if peer is None:
        why = "of which nobody here can tell whether it uses it"
    elif peer.victim:
        why = "which is not fenced yet"
    else:
        why = "where another service may use it: a group moves as a whole, so put all its volumes into one service"
    raise OperationError(
        Exit.GENERIC,
        f"volume group {group} belongs to {owner}, {why}; if it is not active there, run: {' '.join(remove)}",
    )


def _activate(group: str, volume: str, how: str) -> None:
    words = ("lvchange", how, f"{group}/{volume}") if volume else ("vgchange", how, group)
    must(words, package=PACKAGE)


def _deactivate(env: Mapping[str, str], group: str, volume: str, out: TextIO) -> None:
    before = set(_active(group, volume)) if is_precautionary(env) else set()
    try:
        _activate(group, volume, "-an")
    finally:  # vgchange may fail after it has deactivated some volumes
        if before and (removed := before.difference(_active(group, volume))):
            report_removal(env, out, f"{', '.join(sorted(removed))} of volume group {group} deactivated")


def _stop(env: Mapping[str, str], out: TextIO) -> None:
    group, volume = _names(env)
    try:
        owners = _owners(group)
    except OperationError as failure:
        if Path("/dev", group).exists():  # it is active, and its disks were lost meanwhile
            raise or_fence(env, out, OperationError(Exit.STILL_HERE, str(failure))) from None
        raise
    own = [owner for owner in owners if owner in _own_names(env)]
    # A tagged group is the cluster's, whatever this machine has done with it at boot.
    if (
        is_precautionary(env)
        and not owners
        and (devices := list_own_volumes(group, volume, env.get(PREFIX_VARIABLE, "")))
    ):
        refuse_removal(f"{devices[0]} is a boot-time mount or swap device")
    try:
        _deactivate(env, group, volume, out)
    except OperationError as failure:
        if not _active(group, volume):
            raise
        stays = OperationError(Exit.STILL_HERE, str(failure))
        if own:
            raise or_fence(env, out, stays) from None
        raise stays from None  # it was never started here, and after a reset it would be the same
    if own and not _active(group, ""):  # the tag stands for all volumes that are active here
        words = [word for owner in own for word in ("--deltag", f"{TAG}{owner}")]
        must(("vgchange", *words, group), package=PACKAGE)


def _status(env: Mapping[str, str], _out: TextIO) -> None:
    group, volume = _names(env)
    if not set(_own_names(env)).intersection(_owners(group)):
        raise OperationError(Exit.NOT_RUNNING, f"{group} does not belong to this node")
    missing = _inactive(group, volume)
    if missing:
        raise OperationError(Exit.NOT_RUNNING, f"{group}: not active: {', '.join(missing)}")


_OPERATIONS = {
    "start": _start,
    "stop": _stop,
    "status": _status,
    "monitor": _status,
    "validate-all": accept_parameters,
}


if __name__ == "__main__":
    run(main)
