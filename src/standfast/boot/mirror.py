"""Maintains a secondary boot server, which copies the primary and keeps serving if the primary fails.

Source: rsync(1), ssh(1).
"""

import time
from pathlib import Path

from msgspec.structs import replace

from standfast.boot.cluster_conf_nodes import get_cluster_key_path, read_configuration
from standfast.boot.identity.identities import list_shared_device_files
from standfast.boot.identity.ssh_keys import ensure_key_pair
from standfast.boot.image.store import LAST_NUMBER
from standfast.boot.loader_programs import LOADER_NAMES
from standfast.boot.node_ssh import build_ssh_prefix
from standfast.boot.program_call import call
from standfast.boot.saved_decisions import adopt_primary_decisions
from standfast.boot.served.loader_files import GRUB
from standfast.boot.server_programs import STARTED
from standfast.boot.settings_store import create_site, load_site, lock_directory
from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import Site
from standfast.boot.site.settings_file import parse_settings
from standfast.conf.load import load
from standfast.errors import StandfastError
from standfast.linux.file_replacement import replace_file_durably
from standfast.linux.files import read_file
from standfast.node.files.cluster_conf import parse_config_version

COPY_S_MAX = 3600.0  # of images, over a slow line
PULLED = "mirror-pulled"  # its modification time is that of the last complete copy
OWN = (
    "mirror-key*",
    "mirror-hosts",
    PULLED,
    "placed.json",
    f"*{STARTED}",
    "dnsmasq.conf",
    "apache.conf",
    "stages",
    "kept",
    "sealed",
)
"""Files in the state directory that each server writes itself."""


def pull_from_primary(paths: BootPaths, first: str, interface: str, address: str) -> Site:
    """Copy the primary boot server and return this server's settings. Raises StandfastError, OSError."""
    state = Path(paths.state_dir)
    state.mkdir(mode=0o700, parents=True, exist_ok=True)
    theirs = parse_settings(_fetch_primary_settings(paths, first), f"boot.toml of {first}")
    own = (*OWN, Path(paths.last_active_conf).name, Path(paths.decisions).name)
    # The build cache is large, and changes throughout a build. Only its counter of image numbers is needed.
    cache = Path(paths.image_cache_dir).name
    filters = (f"--include=/{cache}/{LAST_NUMBER}", *(f"--exclude=/{name}" for name in (*own, f"{cache}/*")))
    with lock_directory(paths.state_dir):
        _rsync_from_primary(paths, first, f"{paths.state_dir}/", filters)
        # Each server receives the nodes' files itself, and either may have missed a change.
        newer = ("--update", f"--include=/{Path(paths.kept_files_dir).name}/***", "--exclude=*")
        _rsync_from_primary(paths, first, f"{paths.state_dir}/", newer)
    for directory in (paths.additions, paths.overlays):
        _rsync_from_primary(paths, first, f"{directory}/", ())
    scripts = Path(paths.image_scripts)  # may be missing there
    _rsync_from_primary(paths, first, f"{scripts.parent}/", (f"--include=/{scripts.name}/***", "--exclude=*"))
    adopt_primary_cluster_conf(paths, _fetch_optional_file(paths, first, paths.cluster_conf))
    adopt_primary_decisions(paths, _fetch_optional_file(paths, first, paths.decisions))
    configuration = read_configuration(paths)
    if cluster := load(paths.cluster_conf, configuration.encode()).cluster if configuration else None:
        secrets = (f"{paths.prefix}/{name}" for name in list_shared_device_files(cluster))
        for file in (str(get_cluster_key_path(paths, configuration)), *secrets):
            _rsync_from_primary(paths, first, file, ("--ignore-missing-args",))
    for directory in (f"{theirs.www}/img/", f"{theirs.tftp}/img/", f"{theirs.nfs}/"):
        _rsync_from_primary(paths, first, directory, ("--hard-links", "--exclude=/.new-*"))
    loaders = (*(f"--include=/{name}" for name in (f"{GRUB}/", *LOADER_NAMES)), "--exclude=*")
    _rsync_from_primary(paths, first, f"{theirs.tftp}/", loaders)
    site = replace(theirs, interface=interface, address=address, mirror_of=first)
    with lock_directory(str(Path(paths.settings).parent)):
        _refuse_if_promoted(paths)
        if not Path(paths.settings).exists() or load_site(paths) != site:
            create_site(paths, site)
    (state / PULLED).touch()
    return site


def adopt_primary_cluster_conf(paths: BootPaths, theirs: bytes) -> None:
    """Use the first server's cluster.conf, unless this server has confirmed a newer one to the nodes. Raises OSError."""
    files = Path(paths.cluster_conf), Path(paths.last_active_conf)
    with lock_directory(str(Path(paths.settings).parent)):
        ours, active = (read_file(file) if file.exists() else b"" for file in files)
        is_ahead = ours == active and (parse_config_version(ours) or 0) > (parse_config_version(theirs) or 0)
        if theirs and theirs != ours and not is_ahead:
            replace_file_durably(files[0], theirs, mode=0o640)


def read_mirror_lag_s(paths: BootPaths, site: Site) -> float:
    """Return how long ago the first boot server was copied; 0 where this is the first. Raises OSError."""
    if not site.mirror_of:
        return 0.0
    file = Path(paths.state_dir, PULLED)
    return time.time() - (file if file.exists() else Path(paths.settings)).stat().st_mtime


def fetch_primary_network(paths: BootPaths, first: str) -> str:
    """Return the network that the first boot server serves. Raises StandfastError, OSError."""
    return parse_settings(_fetch_primary_settings(paths, first), f"boot.toml of {first}").network


def _fetch_primary_settings(paths: BootPaths, first: str) -> str:
    return _run((*_build_ssh_command(paths), f"root@{first}", "cat", paths.settings), paths, first).decode(
        errors="replace"
    )


def _fetch_optional_file(paths: BootPaths, first: str, path: str) -> bytes:
    return _run(
        (*_build_ssh_command(paths), f"root@{first}", f"test ! -e {path} || cat {path}"), paths, first
    )


def _refuse_if_promoted(paths: BootPaths) -> None:
    """End a copy that was in progress when this server became the primary. Raises StandfastError."""
    if Path(paths.settings).exists() and not load_site(paths).mirror_of:
        raise StandfastError("this server has become the primary during the copy", code="boot-program")


def _rsync_from_primary(paths: BootPaths, first: str, path: str, options: tuple[str, ...]) -> None:
    """Synchronize a file, or a directory whose path ends with a slash, from the primary server."""
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    if path.endswith("/"):
        Path(path).mkdir(parents=True, exist_ok=True)
    rsync = ("rsync", "--archive", "--delete", f"--rsh={' '.join(_build_ssh_command(paths))}", *options)
    _run((*rsync, f"root@{first}:{path}", path), paths, first)


def _run(words: tuple[str, ...], paths: BootPaths, first: str) -> bytes:
    _refuse_if_promoted(paths)
    ended = call(words, "rsync openssh-client", limit_s=COPY_S_MAX)
    if ended.exit_code != 0:
        said = (ended.error.splitlines() or ["no error message"])[0]
        key = ensure_key_pair(_get_ssh_key_path(paths), "standfast-boot-mirror").decode().strip()
        text = (
            f"cannot copy from {first}: {said}. If it refuses the login, run there:\n"
            f"   echo '{key}' >>/root/.ssh/authorized_keys"
        )
        raise StandfastError(text, code="boot-program")
    return ended.output


def _build_ssh_command(paths: BootPaths) -> tuple[str, ...]:
    ensure_key_pair(_get_ssh_key_path(paths), "standfast-boot-mirror")
    return build_ssh_prefix(
        str(_get_ssh_key_path(paths)),
        "StrictHostKeyChecking=accept-new",  # trust on first use
        f"UserKnownHostsFile={paths.state_dir}/mirror-hosts",
        "ConnectTimeout=10",
        "ServerAliveInterval=5",  # a copy from a primary that has died must release the lock
    )


def _get_ssh_key_path(paths: BootPaths) -> Path:
    return Path(paths.state_dir, "mirror-key")
