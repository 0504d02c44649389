"""The runtime files through which the daemon, its storage worker and `service clvmd|gfs2` cooperate."""

import os
import re
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from standfast.conf.model import Cluster, walk_resources
from standfast.conf.storage.dlm_model import Dlm, SharedMount
from standfast.decoding import UnreadableError, from_json
from standfast.errors import RefusedError
from standfast.linux.dlm import DLM_CONTROLD, LVMLOCKD, find_lock_daemon, list_kernel_lockspaces
from standfast.linux.mount_table import list_mounts
from standfast.this_machine.own_configuration import read_fstab
from standfast.wire.paths import paths_under, quote_file_name

CLVMD, GFS2 = "clvmd", "gfs2"  # the layers that an operator can stop on one node
PLAN_BYTES_MAX = 16 * 2**20
_ERROR_BYTES_MAX = 4096


class DlmPlan(Struct, frozen=True, kw_only=True):
    """What should run on this node. `dlm` is None once the lock manager is disabled."""

    dlm: Dlm | None = None
    is_leaving: bool = False
    service_volumes: frozenset[tuple[str, str]] = frozenset()  # group, and volume or "" for all
    service_mountpoints: frozenset[str] = frozenset()

    @property
    def is_active(self) -> bool:
        """True if the lock manager should run."""
        return self.dlm is not None and not self.is_leaving


def build_dlm_plan(cluster: Cluster, *, is_leaving: bool) -> DlmPlan:
    """Return the plan for a configuration."""
    rm = cluster.rm
    resources = list(walk_resources((*rm.resources, *(service.element for service in rm.services))))
    return DlmPlan(
        dlm=cluster.dlm,
        is_leaving=is_leaving,
        service_volumes=frozenset(
            (group, resource.get("lv_name") or resource.get("lvname") or "")
            for resource in resources
            if (group := resource.get("vg_name") or resource.get("vgname"))  # also the OCF agent LVM-activate
            and resource.get("activation") != "shared"
        ),
        service_mountpoints=frozenset(
            (resource.get("mountpoint") or "").rstrip("/")
            for resource in resources
            if resource.type == "clusterfs"
        ),
    )


def list_declared_mounts(settings: Dlm) -> list[SharedMount]:
    """Return the GFS2 mounts of cluster.conf and /etc/fstab, outer mount points first."""
    rows = (row for row in read_fstab() if row[2:3] == ["gfs2"])
    local = (SharedMount(row[0], os.path.normpath(row[1]), "".join(row[3:4])) for row in rows)
    by_point = {mount.mountpoint: mount for mount in (*local, *settings.mounts)}
    return [by_point[point] for point in sorted(by_point)]


def parse_dlm_plan(data: bytes) -> DlmPlan:
    """Decode a plan. Raises UnreadableError."""
    return from_json(data, DlmPlan, bytes_max=PLAN_BYTES_MAX)


class DlmFiles:
    """The directory exists from the first start of the lock manager until its complete stop."""

    def __init__(self, prefix: str) -> None:
        self.directory = Path(paths_under(prefix).run_dir, "dlm")
        self.lock = self.directory.with_suffix(".lock")
        self.plan = self.directory / "plan.json"
        self.error = self.directory / "error"  # of the worker's last run; empty after a success
        self.mounts = self.directory / "mounts"

    def locate_stop_marker(self, layer: str) -> Path:
        """Return the file that exists while an operator has stopped a layer."""
        return self.directory / f"{layer}.stopped"

    def locate_mount_record(self, point: str) -> Path:
        """Return the symbolic link that exists while the worker manages a mount point."""
        return self.mounts / quote_file_name(point.rstrip("/"))

    def is_stopped(self, layer: str) -> bool:
        """Return True if an operator has stopped a layer."""
        return self.locate_stop_marker(layer).exists()

    def read_plan(self) -> DlmPlan:
        """Return the plan, which is inactive if there is none. Raises OSError, UnreadableError."""
        with suppress(FileNotFoundError), self.plan.open("rb") as file:
            return parse_dlm_plan(file.read(PLAN_BYTES_MAX + 1))
        return DlmPlan()

    def find_missing_mount(self, texts: Iterable[str]) -> str:
        """Return a GFS2 mount point that this node should have mounted but has not, if a text names a path on it."""
        try:
            dlm = self.read_plan().dlm
        except OSError, UnreadableError:
            return ""
        text = "\n".join(texts)
        for point in (mount.mountpoint for mount in (list_declared_mounts(dlm) if dlm else ())):
            is_named = re.search(rf"(?<![\w./]){re.escape(point.rstrip('/'))}(?![\w.-])", text)
            if is_named and os.path.realpath(point) not in {mount.point for mount in list_mounts()}:
                return point
        return ""

    def read_error(self) -> str:
        """Return why the worker's last run failed, or ""."""
        with suppress(OSError), self.error.open(errors="replace") as file:
            return file.read(_ERROR_BYTES_MAX)
        return ""

    def describe_incomplete_start(self) -> str:
        """Return why this node's shared storage is not ready, or "" if it is ready or unused."""
        return (
            "shared storage is starting"
            if self.directory.exists() and not self.error.exists()
            else self.read_error()
        )

    def list_expected_daemons(self, dlm: Dlm) -> tuple[str, ...]:
        """Return the daemons that run while the lock manager is active."""
        return (DLM_CONTROLD, LVMLOCKD) if dlm.lvm and not self.is_stopped(CLVMD) else (DLM_CONTROLD,)

    def list_lockspaces(self) -> list[str]:
        """Return the kernel's lockspaces if Standfast manages the lock manager on this node."""
        return list_kernel_lockspaces() if self.directory.exists() else []

    def refuse_abandoned_lockspaces(self) -> None:
        """Raise RefusedError if lockspaces have outlived dlm_controld. By rejoining, the node would escape fencing."""
        if find_lock_daemon(DLM_CONTROLD) is None and (names := self.list_lockspaces()):
            raise RefusedError(
                f"dlm_controld has exited while the kernel still has lockspaces ({', '.join(names)}); "
                "this node must be fenced or reset before it can rejoin",
                code="lockspaces-abandoned",
            )
