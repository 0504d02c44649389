"""Declarations of the built-in agents for file systems, volumes and NFS."""

import re
from collections.abc import Callable, Mapping

from standfast.conf.directories import MAX_LAG_S, describe_unsuitable_path, normalize_path
from standfast.conf.service_attributes import NO_EFFECT
from standfast.resources.agent import ChildTypeOrdering, Parameter
from standfast.resources.declaration import (
    KILL,
    SERVICE_NAME,
    AgentDeclaration,
    RequiredProgram,
    declare_actions,
    declare_boolean_parameter,
    declare_name_parameter,
)
from standfast.resources.ganesha_exports import quote_path, translate_client, translate_export_options
from standfast.resources.value_rules import (
    ANY_TEXT,
    PATH,
    PORT_MAX,
    Check,
    ParameterRole,
    Rule,
    expect_number,
    expect_pattern,
    make_choice_rule,
    make_identity_parameter_rule,
    make_predicate_check,
    make_seconds_rule,
    require_for_start,
)


def _make_conditional_validator(other: str, value: str, check: Check) -> Check:
    """Return a check for a parameter that is unused while the parameter `other` has this value."""
    return lambda name, text, values: "" if values.get(other) == value else check(name, text, values)


def _wrap_with_ganesha_validation(check: Check, translate: Callable[[str], object]) -> Check:
    """Return a check that, for server="ganesha", also requires a value that can be translated for it."""

    def check_both(name: str, text: str, values: Mapping[str, str]) -> str:
        try:
            if values.get("server") == "ganesha":
                translate(text)
        except ValueError as error:
            return str(error)
        return check(name, text, values)

    return check_both


def _check_fsid(name: str, text: str, values: Mapping[str, str]) -> str:
    if "fsid=" in values.get("options", "").replace(" ", ""):
        return ""  # the option takes precedence
    return _wrap_with_ganesha_validation(ANY_TEXT, translate_export_options)(name, f"fsid={text}", values)


_EXPORT_OPTION = re.compile(  # those that exportfs knows
    r"ro|rw|a?sync|(in)?secure(_locks)?|nordirplus|security_label|sign_fh|(no)?(hide|crossmnt)|mountpoint|mp"
    r"|(no_)?(wdelay|root_squash|all_squash|subtree_check|auth_nlm|acl|pnfs)|anon[ug]id=-?\d+|\d[\d-]*"
    r"|(squash_[ug]ids|fsid|mountpoint|mp|fsloc|refer|replicas|sec|xprtsec|reexport)=[\w=:./@-]*",
    re.ASCII,
)
_DEVICE = make_predicate_check(
    lambda text: text.startswith(("/", "LABEL=", "UUID=", "PARTUUID=", "PARTLABEL=")),
    "a device; write its path, or LABEL=... or UUID=...",
)
_LVM_NAME = expect_pattern(r"(?!-)[^/\s]+", "an LVM name; see: vgs, and lvs")
_NFS_SERVER = make_choice_rule(ParameterRole.IDENTITY, "kernel ganesha")

_MOUNTPOINT = Parameter("mountpoint", "Mount point; created if missing", unique=True, required=True)
_DEVICE_PARAMETER = Parameter(
    "device", "The device: a path, LABEL=... or UUID=...", unique=True, required=True
)
_FORCE_UNMOUNT = declare_boolean_parameter(
    "force_unmount",
    "Terminate processes that block the unmount (default: only for a mount that the cluster owns)",
)
_SELF_FENCE = declare_boolean_parameter(
    "self_fence", "Reset this node if the stop fails, so that the service can fail over"
)
_OPTIONS = Parameter("options", "Mount options; see mount(8)")
_USE_FINDMNT = declare_boolean_parameter(
    "use_findmnt", "Without effect: the kernel's mount table is always used"
)
_NFSRESTART = declare_boolean_parameter(
    "nfsrestart", "Make the NFS server release the file system before unmounting"
)
_FSID = Parameter("fsid", "NFS file system ID, the same on every node")
_SERVER = Parameter("server", "NFS server implementation", inherit="nfsserver%server")
_CHILDREN = (
    ChildTypeOrdering(type="fs", start=1, stop=3),
    ChildTypeOrdering(type="clusterfs", start=1, stop=3),
    ChildTypeOrdering(type="nfsexport", start=3, stop=1),
)

FS = AgentDeclaration(
    type="fs",
    module="storage.fs",
    shortdesc="A file system on a shared device, mounted on one node at a time",
    parameters=(
        declare_name_parameter("A name for the file system"),
        _MOUNTPOINT,
        _DEVICE_PARAMETER,
        Parameter("fstype", "File system type, such as ext4, xfs or btrfs (default: detected)"),
        _FORCE_UNMOUNT,
        KILL,
        declare_boolean_parameter(
            "quick_status", "Check only that the file system is mounted, at every depth"
        ),
        _SELF_FENCE,
        Parameter("nfslock", "The same as nfsrestart", inherit="nfslock", reconfig=True, content="boolean"),
        _NFSRESTART,
        _FSID,
        declare_boolean_parameter("force_fsck", "Run fsck before each mount"),
        _OPTIONS,
        _USE_FINDMNT,
    ),
    actions=declare_actions(900, 30, (0, 60, 10), (10, 30, 30), (20, 60, 30)),
    children=_CHILDREN,
    maxinstances=1,
    rules={
        "mountpoint": make_identity_parameter_rule(PATH),
        "device": Rule(
            ParameterRole.IDENTITY,
            _make_conditional_validator("fstype", "tmpfs", _DEVICE),
            start_needs=lambda values: values.get("fstype") != "tmpfs",
        ),
        "fstype": make_choice_rule(
            ParameterRole.START, "btrfs exfat ext2 ext3 ext4 f2fs jfs reiserfs tmpfs vfat vxfs xfs"
        ),
    },
)

CLUSTERFS = AgentDeclaration(
    type="clusterfs",
    module="storage.clusterfs",
    shortdesc="A file system that several nodes mount at once, such as GFS2 or OCFS2",
    parameters=(
        declare_name_parameter("A name for the file system"),
        _MOUNTPOINT,
        _DEVICE_PARAMETER,
        Parameter("fstype", "gfs2, ocfs2 or gfs (default: detected)"),
        declare_boolean_parameter(
            "force_unmount", "Unmount it when the service stops, and terminate the processes that use it"
        ),
        KILL,
        _SELF_FENCE,
        _FSID,
        Parameter(
            "nfslock", "The same as nfsrestart", inherit="service%nfslock", reconfig=True, content="boolean"
        ),
        _NFSRESTART,
        _OPTIONS,
        _USE_FINDMNT,
    ),
    actions=declare_actions(900, 30, (0, 60, 10), (10, 30, 30), (20, 30, 30)),
    children=_CHILDREN,
    rules={
        "mountpoint": make_identity_parameter_rule(PATH),
        "device": require_for_start(_DEVICE, ParameterRole.IDENTITY),
        "fstype": make_choice_rule(ParameterRole.START, "gfs gfs2 ocfs2"),
    },
)

NETFS = AgentDeclaration(
    type="netfs",
    module="storage.netfs",
    shortdesc="An NFS or CIFS mount",
    parameters=(
        declare_name_parameter("A name for the file system"),
        _MOUNTPOINT,
        Parameter("host", "The server's name or address", required=True),
        Parameter("export", "Exported path or share name", required=True),
        Parameter("fstype", "nfs, nfs4 or cifs", default="nfs"),
        declare_boolean_parameter("no_unmount", "Leave it mounted when the service stops"),
        _FORCE_UNMOUNT,
        KILL,
        _SELF_FENCE,
        Parameter("options", "Mount options (default: sync,hard,noac for NFS, guest for CIFS)"),
        _USE_FINDMNT,
    ),
    actions=declare_actions(900, 30, (0, 60, 10), (10, 300, 30), (20, 600, 30)),
    children=(
        ChildTypeOrdering(type="nfsexport", forbid=True),
        ChildTypeOrdering(type="nfsclient", forbid=True),
    ),
    rules={
        "mountpoint": make_identity_parameter_rule(PATH),
        "host": make_identity_parameter_rule(make_predicate_check(bool, "a host")),
        "export": make_identity_parameter_rule(make_predicate_check(bool, "an export")),
        "fstype": make_choice_rule(ParameterRole.IDENTITY, "nfs nfs4 cifs", str.lower),
    },
)

BIND_MOUNT = AgentDeclaration(
    type="bind-mount",
    module="storage.bind_mount",
    shortdesc="A bind mount of a directory",
    parameters=(
        declare_name_parameter("A name for the mount", unique=True),
        _MOUNTPOINT,
        Parameter("source", "Directory to mount", required=True),
        _FORCE_UNMOUNT,
        KILL,
    ),
    actions=declare_actions(5, 5, (0, 3600, 5), recover=5),
    children=(ChildTypeOrdering(type="nfsexport", forbid=True), ChildTypeOrdering(type="nfsclient")),
    rules={"source": make_identity_parameter_rule(PATH), "mountpoint": make_identity_parameter_rule(PATH)},
)

LVM = AgentDeclaration(
    type="lvm",
    module="storage.lvm",
    main_parameters=("lv_name",),
    shortdesc="An LVM volume group, or one volume of it, active on one node at a time",
    parameters=(
        declare_name_parameter("A name for the resource"),
        Parameter("vg_name", "The volume group", required=True),
        Parameter("lv_name", "Logical volume (default: the whole group)"),
        Parameter(
            "activation", "In a shared group: exclusive (default), or shared to keep it active on all nodes"
        ),
        _SELF_FENCE,
        Parameter("nfslock", NO_EFFECT, inherit="service%nfslock", reconfig=True, content="boolean"),
    ),
    actions=declare_actions(5, 5, (0, 3600, 5)),
    maxinstances=1,
    rules={
        "vg_name": make_identity_parameter_rule(_LVM_NAME),
        "lv_name": Rule(ParameterRole.IDENTITY, _LVM_NAME),
        "activation": make_choice_rule(ParameterRole.START, "exclusive shared"),
    },
    program=RequiredProgram("lvm2", ("vgchange",)),
)

DRBD = AgentDeclaration(
    type="drbd",
    module="storage.drbd",
    shortdesc="A replicated DRBD device, primary on the service's owner",
    parameters=(
        declare_name_parameter("A name for the resource", unique=True),
        Parameter("resource", "DRBD resource name, such as r0", unique=True, required=True),
    ),
    actions=declare_actions(20, 20, (10, 60, 20), **{"can-spare": 20}),
    maxinstances=1,
    rules={
        "resource": make_identity_parameter_rule(
            expect_pattern(r"(?!-|all$)\S+", "a DRBD resource; see: drbdadm dump")
        )
    },
    program=RequiredProgram("drbd-utils", ("drbdadm",)),
)

DRBD_REPLICA = AgentDeclaration(
    type="drbd-replica",
    module="storage.drbd_replica",
    shortdesc="One of the two copies of a DRBD resource, in a clone with replication",
    parameters=DRBD.parameters,
    actions=declare_actions(60, 60, (0, 10, 20), promote=90, demote=60, replicate=30),
    rules=DRBD.rules,
    program=DRBD.program,
    units=("drbd",),
)

NFSSERVER = AgentDeclaration(
    type="nfsserver",
    module="nfs.nfsserver",
    shortdesc="The node's NFS server, whose client state moves with the file system",
    parameters=(
        declare_name_parameter("A name for the server"),
        Parameter("server", "kernel, or ganesha for the user-space server nfs-ganesha", default="kernel"),
        Parameter("path", "File system that stores the client state", inherit="mountpoint"),
        Parameter("nfspath", "State directory, relative to path", default=".clumanager/nfs"),
        Parameter("statdport", "The port of rpc.statd", default="", content="integer"),
        Parameter("krbhost", NO_EFFECT, reconfig=True),
        Parameter(
            "self_fence",
            "Reset this node if the kernel's server cannot be stopped",
            inherit="fs%self_fence",
            reconfig=True,
            content="boolean",
        ),
    ),
    actions=declare_actions(5, 5, (0, 30, 5), recover=5),
    children=(
        ChildTypeOrdering(type="nfsexport", forbid=True),
        ChildTypeOrdering(type="nfsserver", forbid=True),
        ChildTypeOrdering(type="nfsclient", start=1, stop=2),
        ChildTypeOrdering(type="ip", start=2, stop=1),
    ),
    maxinstances=1,
    rules={
        "server": _NFS_SERVER,
        "path": require_for_start(_wrap_with_ganesha_validation(PATH, quote_path)),
        "nfspath": Rule(
            ParameterRole.START,
            _wrap_with_ganesha_validation(
                make_predicate_check(
                    lambda text: not text.startswith("/") and ".." not in text.split("/"),
                    'below path; write it without a leading "/" and without ".."',
                ),
                quote_path,
            ),
        ),
        "statdport": Rule(ParameterRole.TUNING, expect_number(PORT_MAX)),
    },
    program=RequiredProgram("nfs-kernel-server", ("rpc.nfsd",)),
    units=("nfs-server", "nfs-kernel-server", "nfs", "nfs-ganesha"),
)

NFSEXPORT = AgentDeclaration(
    type="nfsexport",
    module="nfs.nfsexport",
    shortdesc="An NFS export; its nfsclient children define who has access",
    parameters=(
        declare_name_parameter("A name for the export"),
        Parameter("device", "The device of the file system", inherit="device"),
        Parameter("path", "Mount point of the file system", inherit="mountpoint"),
        Parameter("fsid", "NFS file system ID", inherit="fsid"),
        _SERVER,
    ),
    actions=declare_actions(5, 5, (0, 3600, 5), recover=5),
    children=(ChildTypeOrdering(type="nfsexport", forbid=True), ChildTypeOrdering(type="nfsclient")),
    rules={"server": _NFS_SERVER, "path": require_for_start(PATH)},
)

NFSCLIENT = AgentDeclaration(
    type="nfsclient",
    module="nfs.nfsclient",
    shortdesc="A client, or a group of clients, that may use an exported file system",
    parameters=(
        declare_name_parameter("A name for the client", unique=True),
        Parameter("target", "A host, a network, a netgroup, or * for all", required=True),
        Parameter("path", "Exported directory", inherit="path"),
        Parameter("svcname", "The service's name", inherit="service%name"),
        Parameter("fsid", "NFS file system ID", inherit="fsid"),
        Parameter("options", "Export options, as in exports(5)", reconfig=True),
        _SERVER,
        declare_boolean_parameter("allow_recover", "0: fail instead of restoring a missing export"),
        SERVICE_NAME,
        Parameter(
            "use_cache", NO_EFFECT, inherit="service%nfs_client_cache", reconfig=True, content="integer"
        ),
    ),
    actions=declare_actions(90, 5, (0, 60, 5), recover=90, reconfig=90),
    rules={
        "server": _NFS_SERVER,
        "target": make_identity_parameter_rule(
            _wrap_with_ganesha_validation(
                expect_pattern(r"(?!-)\S+", "an NFS client; see: man exports"), translate_client
            )
        ),
        "path": make_identity_parameter_rule(_wrap_with_ganesha_validation(PATH, quote_path)),
        "fsid": Rule(ParameterRole.START, _check_fsid),
        "options": Rule(
            ParameterRole.START,
            _wrap_with_ganesha_validation(
                make_predicate_check(
                    lambda text: all(map(_EXPORT_OPTION.fullmatch, text.replace(" ", "").split(","))),
                    "a list of export options; see: man exports",
                ),
                lambda text: translate_export_options(text.replace(" ", "")),
            ),
        ),
    },
)


def _check_directory_path(name: str, text: str, values: Mapping[str, str]) -> str:
    return PATH(name, text, values) or describe_unsuitable_path(normalize_path(text))


DIRECTORY = AgentDeclaration(
    type="directory",
    module="storage.directory",
    shortdesc="A directory whose files are copied to the service's other nodes",
    parameters=(
        Parameter("path", "The directory, such as /var/lib/shop", primary=True, unique=True, required=True),
        Parameter(
            "max_lag",
            f"Seconds of changes that a copy may lack, and still take over (default: {MAX_LAG_S})",
            content="integer",
            reconfig=True,
        ),
    ),
    actions=declare_actions(0, 0, (0, 10, 20)),
    maxinstances=1,
    rules={
        "path": make_identity_parameter_rule(_check_directory_path),
        "max_lag": make_seconds_rule(ParameterRole.TUNING, 86400, lowest=10),
    },
    program=RequiredProgram("rsync", ("rsync",)),
    is_overridable=True,
)

STORAGE = (
    FS,
    CLUSTERFS,
    NETFS,
    BIND_MOUNT,
    DIRECTORY,
    DRBD,
    DRBD_REPLICA,
    LVM,
    NFSSERVER,
    NFSEXPORT,
    NFSCLIENT,
)
"""The agents for file systems, volumes and NFS."""
