"""The settings of an enabled lock manager (DLM), and their translation to dlm.conf(5)."""

from collections.abc import Iterator

from msgspec import Struct

from standfast.ids import NodeId

PORT = 21064
DEBUG_OPTIONS = ("log_debug", "plock_debug")  # dlm_controld turns these on whatever their value is


class SharedMount(Struct, frozen=True):
    """One <mount>: a GFS2 file system that every node mounts."""

    device: str
    mountpoint: str
    options: str = ""


class LockspaceLayout(Struct, frozen=True):
    """One <lockspace>. `masters` holds node weights; without any, all nodes have the same weight."""

    name: str
    nodir: bool = False
    masters: tuple[tuple[NodeId, int], ...] = ()


class Dlm(Struct, frozen=True, kw_only=True):
    """<dlm>, <gfs_controld> and <clvmd>. `options` has the names of dlm.conf."""

    lvm: bool = False
    options: tuple[tuple[str, str], ...] = ()
    lockspaces: tuple[LockspaceLayout, ...] = ()
    mounts: tuple[SharedMount, ...] = ()

    @property
    def uses_sctp(self) -> bool:
        """Whether lock traffic uses SCTP. "detect" means TCP: it looks for a setting that corosync 3 does not have."""
        return ("protocol", "sctp") in self.options


def render_dlm_conf(dlm: Dlm, fence_proxy: str) -> Iterator[str]:
    """Yield the lines of dlm.conf."""
    yield from (f"{name}={value}" for name, value in dlm.options)
    yield from ("enable_fencing=1", "enable_startup_fencing=1")
    # The proxy only waits for the cluster's fencing, which has its own delays and order.
    yield from ("enable_concurrent_fencing=1", "post_join_delay=2", f"fence_all {fence_proxy}")
    for space in dlm.lockspaces:
        yield from ("", f"lockspace {space.name} nodir={space.nodir:d}")
        yield from (f"master {space.name} node={nodeid} weight={weight}" for nodeid, weight in space.masters)


def list_incompatible_changes(old: Dlm, new: Dlm) -> list[str]:
    """Return the changed settings on which all running nodes must agree."""
    options = {name for name, _ in set(old.options) ^ set(new.options) if name not in DEBUG_OPTIONS}
    spaces = {f"lockspace {space.name}" for space in set(old.lockspaces) ^ set(new.lockspaces)}
    return sorted(options | spaces)
