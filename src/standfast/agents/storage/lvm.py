"""The lvm resource: a volume group, or one volume of it, that is active on one node, whose name the group carries as a tag.

LVM itself lets every node that reaches the disks activate them, and change the group. So the tag is another's as long as
that node may still have a volume of the group, for whichever service.
A node that has lost the disks cannot remove its tag. It records its stop locally, and the next owner asks it.
A system ID, and the node-name tag of rgmanager's HA-LVM, move together with the tag.
A shared group needs no tag, because lvmlockd locks each of its volumes.

Source: vgchange(8), lvchange(8), lvmreport(7), lvmsystemid(7).
"""

import os
import re
import shlex
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import TextIO

from msgspec import Struct

from standfast.agents.cluster_members import read_members
from standfast.agents.contract import (
    Exit,
    Operation,
    OperationError,
    build_agent_entry_point,
    fail_precautionary_stop,
    is_precautionary_stop,
    log_line,
    parameter,
    report_removed_by_stop,
    run,
    warn,
)
from standfast.agents.programs import REPORT_BYTES_MAX, run_checked, run_program, summarize_failure
from standfast.agents.storage import shared_volumes
from standfast.agents.storage.lvm_commands import PACKAGE, VolumeGroup, prepare_volume_group
from standfast.agents.storage.selffence import self_fence_or_fail
from standfast.decoding import UnreadableError, from_json
from standfast.errors import StandfastError
from standfast.linux.block_device import read_attribute
from standfast.linux.control_client import send_daemon_request
from standfast.linux.dlm import list_kernel_lockspaces
from standfast.linux.waiting import poll
from standfast.this_machine.own_configuration import list_volumes_used_by_host
from standfast.this_machine.volume_groups import (
    NO_SYSTEM_ID_REMEDY,
    format_lvm_devices_file_hint,
    locate_release_markers,
    parse_system_id,
)
from standfast.wire.control.objections import CALL_S_MAX
from standfast.wire.paths import PREFIX_VARIABLE, paths_under
from standfast.wire.storage_inspection import InspectStorage, StorageFacts

TAG = "standfast-owner-"  # followed by the owner's name in cluster.conf
SYSTEM_ID_TAG = "standfast-systemid-"  # followed by a system ID that is known to be a cluster node's
RETURN_S = 30.0  # how long an owner whose daemon is starting may take to release the group

_VolumeOperation = Callable[[Mapping[str, str], VolumeGroup, str, TextIO], None]
"""An operation on a group and one of its volumes, or with "" on all."""


class _Volume(Struct, frozen=True):
    vg_name: str
    vg_tags: str = ""
    vg_systemid: str = ""
    vg_autoactivation: str | None = None  # "" is no; LVM before 2.03.12 does not have it
    lv_name: str = ""
    lv_tags: str = ""
    lv_active: str = ""
    lv_skip_activation: str = (
        ""  # set for snapshots of thin volumes, which are not activated with their group
    )


class _Report(Struct, frozen=True):
    vg: tuple[_Volume, ...] = ()
    lv: tuple[_Volume, ...] = ()


class _ReportOutput(Struct, frozen=True):
    report: tuple[_Report, ...]


class _OwnerTag(Struct, frozen=True):
    """A tag that names a node as the owner, and the command that removes it."""

    owner: str
    removal: tuple[str, ...]


def _run_report(program: str, fields: str, group: VolumeGroup) -> _Report:
    ended = group.run((program, "--foreign", "--reportformat", "json", "-o", fields, group.name))
    if ended.returncode != 0:
        raise OperationError(Exit.NOT_INSTALLED, _explain_missing_group(group, summarize_failure(ended)))
    try:
        return from_json(ended.stdout, _ReportOutput, bytes_max=REPORT_BYTES_MAX).report[0]
    except (UnreadableError, IndexError) as error:
        raise OperationError(Exit.GENERIC, f"cannot parse the output of {program}: {error}") from None


def _explain_missing_group(group: VolumeGroup, report_error: str) -> str:
    if unreadable := ", ".join(group.list_unreadable_disks()):
        return f'volume group "{group.name}" is not found, and this node gets I/O errors on {unreadable}; see: dmesg'
    advice = f"; {remedy}" if (remedy := format_lvm_devices_file_hint(group.name)) else ""
    return f'volume group "{group.name}" is not on this node: {report_error}{advice}'


def _list_owner_nodes(group: VolumeGroup) -> list[str]:
    """Return the names of the nodes whose tags a group carries."""
    return [tag.removeprefix(TAG) for tag in _read_group(group).vg_tags.split(",") if tag.startswith(TAG)]


def _read_group(group: VolumeGroup) -> _Volume:
    """Return a volume group's report. All fields are requested, since older LVM rejects unknown ones."""
    (found,) = _run_report("vgs", "vg_all", group).vg
    return found


def _list_volumes(group: VolumeGroup) -> tuple[_Volume, ...]:
    return _run_report("lvs", "vg_name,lv_name,lv_tags,lv_active,lv_skip_activation", group).lv


def _list_inactive_volumes(group: VolumeGroup, volume: str) -> list[str]:
    """Return the volumes that should be active and are not."""
    found = _list_volumes(group)
    if volume:
        wanted = [each for each in found if each.lv_name == volume]
    else:
        wanted = [each for each in found if each.lv_skip_activation in {"", "0"}]
    if volume and not wanted:
        raise OperationError(Exit.NOT_INSTALLED, f'volume group "{group.name}" has no volume "{volume}"')
    return [each.lv_name for each in wanted if each.lv_active != "active"]


def _list_active_volumes(group: VolumeGroup, volume: str) -> list[str]:
    """Return the volumes that are active here: one, or "" for all."""
    return [v.lv_name for v in _list_volumes(group) if v.lv_active == "active" and volume in {"", v.lv_name}]


def _list_own_node_names(env: Mapping[str, str]) -> tuple[str, ...]:
    """Return the names under which this node may own a group: its host name, then its cluster name."""
    return (os.uname().nodename, *(peer.name for peer in read_members(env).nodes if peer.local))


def _read_lvm_conf_list(name: str) -> list[str]:
    """Return the strings of a list in lvm.conf; none if it is not set."""
    return re.findall(r'"([^"]*)"', run_program(("lvmconfig", name), package=PACKAGE).stdout)


def _read_system_id() -> str:
    return parse_system_id(run_checked(("lvm", "systemid"), package=PACKAGE))


def _has_foreign_system_id(found: _Volume) -> bool:
    """Return whether LVM refuses this node access to a group because of its system ID."""
    return bool(found.vg_systemid) and found.vg_systemid not in {
        _read_system_id(),
        *_read_lvm_conf_list("local/extra_system_ids"),
    }


def _build_foreign_vg_options(found: _Volume) -> tuple[str, ...]:
    """Return the options with which an LVM command may change a group that has another node's system ID."""
    return (
        ("--config", f'local/extra_system_ids=["{found.vg_systemid}"]')
        if _has_foreign_system_id(found)
        else ()
    )


def _needs_node_tag(group: VolumeGroup, node: str) -> bool:
    """Return whether volume_list admits the group by a tag with the node's name, as rgmanager required."""
    admitted = _read_lvm_conf_list("activation/volume_list")
    return f"@{node}" in admitted and group.name not in admitted


def _list_owner_tags(env: Mapping[str, str], group: VolumeGroup, node: str) -> list[_OwnerTag]:
    """Return the tags that name an owner of the group. `node` is the name of this node."""
    claims = [
        _OwnerTag(owner, ("vgchange", "--deltag", f"{TAG}{owner}", group.name))
        for owner in _list_owner_nodes(group)
    ]
    if _needs_node_tag(group, node):
        nodes = {node, *(peer.name for peer in read_members(env).nodes)}
        tagged = [
            ("lvchange", f"{group.name}/{volume.lv_name}", volume.lv_tags) for volume in _list_volumes(group)
        ]
        for program, target, tags in (("vgchange", group.name, _read_group(group).vg_tags), *tagged):
            named = [tag for tag in tags.split(",") if tag in nodes]
            if len(named) == 1:  # the names of several nodes are a permanent permission, and name no owner
                claims.append(_OwnerTag(named[0], (program, "--deltag", named[0], target)))
    return claims


def _add_tags(group: VolumeGroup, found: _Volume, tags: set[str], options: tuple[str, ...] = ()) -> None:
    if missing := sorted(tags.difference(found.vg_tags.split(","))):
        words = [word for tag in missing for word in ("--addtag", tag)]
        group.run_checked(("vgchange", *options, *words, group.name))


def _take_system_id(env: Mapping[str, str], group: VolumeGroup, out: TextIO) -> None:
    """Give a foreign group this node's system ID. Raises OperationError unless its present ID is a cluster node's."""
    found = _read_group(group)
    if not (options := _build_foreign_vg_options(found)):
        return
    previous, own = found.vg_systemid, _read_system_id()
    subject = f"volume group {group.name} has the system ID {previous}"
    if not own:
        raise OperationError(Exit.GENERIC, f"{subject}, and this node has none; {NO_SYSTEM_ID_REMEDY}")
    change = ("vgchange", "--yes", *options, "--systemid", own, group.name)
    if not (
        f"{SYSTEM_ID_TAG}{previous}" in found.vg_tags.split(",")
        or _list_owner_nodes(group)
        or any(peer.manager and peer.name == previous for peer in read_members(env).nodes)
    ):
        raise OperationError(
            Exit.GENERIC,
            f"{subject}, which may be a machine outside the cluster; start the service once on that node or, "
            f"if the group is not active there, run: {shlex.join(change)}",
        )
    _add_tags(
        group, found, {f"{SYSTEM_ID_TAG}{own}"}, options
    )  # first, so that a crash leaves no unknown ID behind
    group.run_checked(change)
    log_line(out, f"the system ID of {group.name} changed from {previous} to {own}")


def _claim_group(env: Mapping[str, str], group: VolumeGroup, out: TextIO) -> None:
    """Make this node the owner. Raises OperationError, and changes nothing, if the group may be active elsewhere."""
    own = _list_own_node_names(env)
    node = own[-1]
    abandoned = [
        claim
        for claim in _list_owner_tags(env, group, node)
        if claim.owner not in own and _await_owner_gone_or_untagged(env, group, node, claim)
    ]
    _locate_release_marker(env, group).unlink(missing_ok=True)
    _take_system_id(env, group, out)
    for owner in sorted({claim.owner for claim in abandoned}):
        log_line(out, f"taking over {group.name} from {owner}")
    for claim in abandoned:
        group.run_checked(claim.removal)
    found = _read_group(group)
    tags = set() if _list_owner_nodes(group) else {f"{TAG}{node}"}
    if found.vg_systemid:
        tags.add(f"{SYSTEM_ID_TAG}{found.vg_systemid}")
    if _needs_node_tag(group, node):
        tags.add(node)
    _add_tags(group, found, tags)


def _start(env: Mapping[str, str], group: VolumeGroup, volume: str, out: TextIO) -> None:
    if _is_activation_shared(env):
        text = f'activation="shared" needs a shared volume group, and this node has none named {group.name}'
        raise OperationError(Exit.NOT_INSTALLED, f"{text}; see: vgs --shared")
    _claim_group(env, group, out)
    is_automatic = _read_group(group).vg_autoactivation
    if is_automatic is None:
        warn(
            out,
            f"{group.name} may become active at each boot; see auto_activation_volume_list in lvm.conf(5)",
        )
    elif is_automatic:
        # Otherwise this machine would activate the group at boot, regardless of its owner.
        group.run_checked(("vgchange", "--setautoactivation", "n", group.name))
    # A volume_list that leaves the group out is how clusters keep everything else from activating it.
    _change_activation(group, volume, "-ay", "--config", f'activation/volume_list=["{group.name}"]')
    missing = _list_inactive_volumes(group, volume)
    if missing:
        raise OperationError(Exit.GENERIC, f"{group.name}: not active: {', '.join(missing)}; see: dmesg")


def _await_owner_gone_or_untagged(
    env: Mapping[str, str], group: VolumeGroup, node: str, claim: _OwnerTag
) -> bool:
    """Return True if the owner is gone or has stopped, and has left its tag, False if it has removed the tag itself.

    Raises OperationError if the group may still be active there.
    """
    owner = claim.owner
    peer = None
    for _ in poll(RETURN_S, 1):
        peer = next((peer for peer in read_members(env).nodes if peer.name == owner), None)
        if claim not in _list_owner_tags(env, group, node):
            return False
        is_starting = peer is not None and peer.online and not peer.manager
        if not is_starting:
            break
    if peer is not None and not peer.victim and (not peer.online or _has_released_group(env, owner, group)):
        return True
    remove = (*claim.removal, *_build_foreign_vg_options(_read_group(group)))
    if peer is None:
        why = "whose state is unknown"
    elif peer.victim:
        why = "which is not fenced yet"
    else:
        why = "where another service may use it: a group moves as a whole, so put all its volumes into one service"
    raise OperationError(
        Exit.GENERIC,
        f"volume group {group.name} belongs to {owner}, {why}; if it is not active there, run: {shlex.join(remove)}",
    )


def _locate_release_marker(env: Mapping[str, str], group: VolumeGroup) -> Path:
    return locate_release_markers(env.get(PREFIX_VARIABLE, "")) / group.name


def _record_release(env: Mapping[str, str], group: VolumeGroup) -> None:
    """Allow other nodes to remove this node's tag, for as long as no volume of the group is active here."""
    marker = _locate_release_marker(env, group)
    with suppress(OSError):  # the next owner's start then names the command that removes the tag
        marker.parent.mkdir(parents=True, exist_ok=True)
        marker.touch()


def _has_released_group(env: Mapping[str, str], node: str, group: VolumeGroup) -> bool:
    """Return True if a node confirms that it has stopped the group, and has none of its volumes active."""
    path = paths_under(env.get(PREFIX_VARIABLE, "")).control_socket
    try:
        answer = send_daemon_request(InspectStorage(nodename=node), socket_path=path, timeout_s=CALL_S_MAX)
    except StandfastError:
        return False
    return isinstance(answer, StorageFacts) and group.name in answer.released_groups


def _change_activation(group: VolumeGroup, volume: str, *how: str) -> None:
    words = ("lvchange", *how, f"{group.name}/{volume}") if volume else ("vgchange", *how, group.name)
    group.run_checked(words)


def _deactivate(env: Mapping[str, str], group: VolumeGroup, volume: str, out: TextIO) -> None:
    options = _build_foreign_vg_options(_read_group(group))
    if options and not _list_active_volumes(group, volume):
        return
    before = set(_list_active_volumes(group, volume)) if is_precautionary_stop(env) else set()
    try:
        _change_activation(group, volume, "-an", *options)
    finally:  # vgchange may fail after it has deactivated some volumes
        if before and (removed := before.difference(_list_active_volumes(group, volume))):
            report_removed_by_stop(
                env, out, f"{', '.join(sorted(removed))} of volume group {group.name} deactivated"
            )


def list_mappings(group: str, volume: str, sysfs: Path = Path("/sys")) -> list[str]:
    """Return the device mapper's names for one volume, or with "" for all, including their internal layers."""
    pattern = "-".join(re.escape(name.replace("-", "--")) or "[^-].*" for name in (group, volume))
    devices = (
        path for path in sysfs.glob("block/dm-*/dm") if read_attribute(path / "uuid").startswith("LVM-")
    )
    names = (read_attribute(device / "name") for device in devices)
    return sorted(name for name in names if re.fullmatch(f"{pattern}(-[^-]+)?", name))


def _deactivate_without_disks(env: Mapping[str, str], group: VolumeGroup, volume: str) -> bool:
    """Deactivate unused volumes through the device mapper, and return whether another node may activate them.

    The locks of a shared group can only be dropped together, so all its volumes must be unused.
    """
    if is_precautionary_stop(env):
        return False
    is_locked = f"lvm_{group.name}" in list_kernel_lockspaces()
    previous: list[str] = []
    while (names := list_mappings(group.name, "" if is_locked else volume)) and names != previous:
        for name in names:  # each pass frees the next layer
            run_program(("dmsetup", "remove", "--retry", name), package="dmsetup")
        previous = names
    return bool(previous) and not names and (not is_locked or shared_volumes.drop_group_locks(group.name))


def _stop(env: Mapping[str, str], group: VolumeGroup, volume: str, out: TextIO) -> None:
    names = _list_own_node_names(env)
    try:
        owners = _list_owner_nodes(group)
        own = [claim for claim in _list_owner_tags(env, group, names[-1]) if claim.owner in names]
    except OperationError as failure:
        if _is_activation_shared(env):
            return
        if not (Path("/dev", group.name).exists() or list_mappings(group.name, volume)):
            _record_release(env, group)  # its tag may date from before a reboot
            raise
        if not _deactivate_without_disks(env, group, volume):
            raise self_fence_or_fail(env, out, OperationError(Exit.STILL_HERE, str(failure))) from None
        _record_release(env, group)
        warn(out, f"{group.name} was deactivated without access to its disks; see the kernel log: dmesg")
        return
    # A tagged group is the cluster's, whatever this machine has done with it at boot.
    if (
        is_precautionary_stop(env)
        and not owners
        and (devices := list_volumes_used_by_host(group.name, volume, env.get(PREFIX_VARIABLE, "")))
    ):
        fail_precautionary_stop(f"{devices[0]} is a boot-time mount or swap device")
    try:
        _deactivate(env, group, volume, out)
    except OperationError as failure:
        if not _list_active_volumes(group, volume):
            raise
        stays = OperationError(Exit.STILL_HERE, str(failure))
        if own:
            raise self_fence_or_fail(env, out, stays) from None
        raise stays from None  # never started here, so a reset would not help
    if own and not _list_active_volumes(group, ""):  # the tag stands for all volumes that are active here
        options = _build_foreign_vg_options(_read_group(group))
        try:
            for claim in reversed(own):
                group.run_checked((*claim.removal, *options))
        except OperationError as failure:  # a disk is read-only or missing
            _record_release(env, group)
            warn(out, f"{group.name} keeps this node's tag until another node starts it: {failure}")


def _status(env: Mapping[str, str], group: VolumeGroup, volume: str, _out: TextIO) -> None:
    if not set(_list_own_node_names(env)).intersection(_list_owner_nodes(group)):
        raise OperationError(Exit.NOT_RUNNING, f"{group.name} does not belong to this node")
    missing = _list_inactive_volumes(group, volume)
    if missing:
        raise OperationError(Exit.NOT_RUNNING, f"{group.name}: not active: {', '.join(missing)}")


def _is_activation_shared(env: Mapping[str, str]) -> bool:
    return parameter(env, "activation") == "shared"


def _start_locked(env: Mapping[str, str], group: VolumeGroup, volume: str, out: TextIO) -> None:
    shared_volumes.start_group_locking(group)
    shared_volumes.change_activation(group, volume, "-asy" if _is_activation_shared(env) else "-aey")
    _check_locked(env, group, volume, out)


def _stop_locked(env: Mapping[str, str], group: VolumeGroup, volume: str, out: TextIO) -> None:
    if _is_activation_shared(env) or not shared_volumes.list_volumes(group, volume, active=True):
        return
    try:
        shared_volumes.change_activation(group, volume, "-an")
    except OperationError as failure:
        stays = OperationError(Exit.STILL_HERE, str(failure))
        raise (stays if is_precautionary_stop(env) else self_fence_or_fail(env, out, stays)) from None


def _check_locked(_env: Mapping[str, str], group: VolumeGroup, volume: str, _out: TextIO) -> None:
    if missing := shared_volumes.list_volumes(group, volume, active=False):
        raise OperationError(Exit.NOT_RUNNING, f"{group.name}: not active: {', '.join(missing)}")


def _choose_by_lock_type(tagged: _VolumeOperation, locked: _VolumeOperation) -> Operation:
    def operate(env: Mapping[str, str], out: TextIO) -> None:
        cluster_conf = Path(paths_under(env.get(PREFIX_VARIABLE, "")).cluster_conf)
        group = prepare_volume_group(parameter(env, "vg_name"), cluster_conf)
        operation = locked if shared_volumes.is_shared_group(group) else tagged
        operation(env, group, parameter(env, "lv_name"), out)

    return operate


main = build_agent_entry_point(
    "lvm",
    _choose_by_lock_type(_start, _start_locked),
    _choose_by_lock_type(_stop, _stop_locked),
    _choose_by_lock_type(_status, _check_locked),
)


if __name__ == "__main__":
    run(main)
