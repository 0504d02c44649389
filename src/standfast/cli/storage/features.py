"""standfast storage enable, disable and check."""

from collections.abc import Iterator

from standfast.cli.config.plan import format_plan
from standfast.cli.storage.running_cluster import (
    DRY_RUN,
    FEATURE_ITEMS,
    RunningCluster,
    StorageError,
    list_required_software,
    parse_path,
    parse_text,
)
from standfast.command_line.declaration import YES, Argument, Command, Invocation, Option, UsageError
from standfast.conf.edit import storage_edits
from standfast.conf.model import StorageFeature
from standfast.conf.storage.features import SECTIONS, list_enabled_features
from standfast.conf.syntax.document import Document, Element, list_rm_elements
from standfast.linux.block_device import Signature
from standfast.linux.cluster_disks import raise_node_problems
from standfast.operations.daemon_client import make_daemon_client
from standfast.this_machine.lockspaces import list_shared_groups
from standfast.wire.storage_inspection import InspectStorage, StorageFacts


def _parse_feature(text: str) -> StorageFeature:
    for feature, section in SECTIONS.items():
        if text in (feature, section):
            return feature
    raise ValueError("expected dlm, lvm or quorum-disk")


_FEATURE = Argument(
    "<feature>", "dlm (locking for GFS2), lvm (shared volume groups) or quorum-disk", convert=_parse_feature
)


@Command(
    "standfast storage enable",
    _FEATURE,
    Option(
        "--label <label>", "The label of the quorum disk, as given to quorum-disk init", convert=parse_text
    ),
    Option("--device <device>", "The path of the quorum disk", convert=parse_path),
    DRY_RUN,
    YES,
    exclusive=("--label", "--device"),
    description='Checks every node, sets enabled="1" in cluster.conf, and waits until the feature runs. '
    "All nodes must be online and upgraded.",
)
def enable(args: Invocation) -> int:
    """Enable a feature on all nodes."""
    feature = args.feature
    if (args.label or args.device) and feature is not StorageFeature.QUORUM_DISK:
        raise UsageError("--label and --device apply only to quorum-disk")
    cluster = RunningCluster(args)
    document = active = cluster.read_config()
    if args.label or args.device:
        document = storage_edits.change_section(
            document, "quorumd", {"label": args.label, "device": args.device}
        )
    is_enabled = feature in list_enabled_features(active.root)
    if is_enabled and document.text == active.text:
        args.print_line(f"{feature} is already enabled")
        return 0
    cluster.require_all_nodes()
    document = storage_edits.enable_feature(document, feature)
    if feature is StorageFeature.QUORUM_DISK:
        label, device = (document.root.get_section("quorumd").get(key) or "" for key in ("label", "device"))
        if not (label or device):
            raise UsageError(
                "specify the disk with --label; to create one, run: "
                "standfast storage quorum-disk init DEVICE --label LABEL"
            )
        cluster.disks.require_same_disk(
            InspectStorage(is_quorum_disk=True, quorum_label=label, device=device)
        )
    else:
        cluster.disks.inspect(InspectStorage(software=list_required_software(feature, document)))
    return _apply_change(args, cluster, document)


@Command(
    "standfast storage disable",
    _FEATURE,
    DRY_RUN,
    YES,
    description="Refuses while the feature is in use, or if the cluster would lose quorum. "
    "The settings remain in cluster.conf, and no disk is changed.",
)
def disable(args: Invocation) -> int:
    """Disable a feature on all nodes."""
    feature, cluster = args.feature, RunningCluster(args)
    document = cluster.read_config()
    enabled = list_enabled_features(document.root)
    if feature not in enabled:
        args.print_line(f"{feature} is already disabled")
        return 0
    if feature is StorageFeature.DLM and StorageFeature.LVM in enabled:
        raise StorageError(
            "shared LVM uses the lock manager; first run: standfast storage disable lvm",
            code="storage-in-use",
        )
    if feature is not StorageFeature.QUORUM_DISK:
        list_users = _list_dlm_users if feature is StorageFeature.DLM else _list_lvm_users
        answers = cluster.disks.inspect(InspectStorage())
        raise_node_problems({node: list_users(document.root, facts) for node, facts in answers.items()})
    return _apply_change(args, cluster, storage_edits.disable_feature(document, feature))


@Command(
    "standfast storage check",
    Argument("<device>", "The path of the disk on all nodes", convert=parse_path),
    description="Compares the size, serial number and content of a disk on all nodes. Nothing is written.",
)
def check(args: Invocation) -> int:
    """Check that all nodes see the same writable disk."""
    cluster = RunningCluster(args)
    cluster.require_all_nodes()
    disk = cluster.disks.require_same_disk(InspectStorage(device=args.device))
    contents = " and ".join(Signature(content.kind, content.label).describe() for content in disk.contents)
    args.print_line(f"{disk.path} is writable and looks the same on {', '.join(cluster.disks.nodes)}")
    args.print_line(f"  Size:    {disk.size >> 20:,} MiB")
    args.print_line(f"  Serial:  {disk.identity or 'none, so identical copies cannot be told apart'}")
    args.print_line(f"  Content: {contents or 'empty'}")
    return 0


def _apply_change(args: Invocation, cluster: RunningCluster, document: Document) -> int:
    title, ask = f"{args.subcommand} {args.feature}", make_daemon_client(args.environ)
    args.print_line(format_plan(args, title, document.text, cluster.plan_config(document), ask))
    if not args.dry_run:
        cluster.confirm_plan()
        cluster.activate_config(document)
        args.print_line("\nThe configuration is active; waiting for the nodes")
        cluster.await_item(*FEATURE_ITEMS[args.feature], running=args.subcommand == "enable")
        args.print_line(f"{args.feature} is {args.subcommand}d on {', '.join(cluster.disks.nodes)}")
    return 0


def _list_dlm_users(root: Element, facts: StorageFacts) -> Iterator[str]:
    for mount in root.find_all("dlm", "mount"):
        yield f"{mount.get('mountpoint')} needs the lock manager; remove its <mount> from cluster.conf first"
    for element in list_rm_elements(root):
        if element.name == "clusterfs" and element.get("fstype") == "gfs2":
            yield f"clusterfs {element.get('name')} needs the lock manager; remove it from cluster.conf first"
    for name in facts.lockspaces:
        yield f"lockspace {name} is in use; unmount its file system or stop its program first"


def _list_lvm_users(root: Element, facts: StorageFacts) -> Iterator[str]:
    groups = list_shared_groups(facts.lockspaces)
    for element in list_rm_elements(root):
        if element.name == "lvm" and element.get("vg_name") in groups:
            yield f"lvm {element.get('name')} uses a shared volume group; remove it from cluster.conf first"
    for path in facts.busy_volumes:
        yield f"shared volume {path} is in use; remove its <mount> from cluster.conf, or stop what uses it"
