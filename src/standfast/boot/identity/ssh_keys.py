"""SSH keys: each node has the same ones at every boot, and logs in to the others with them. The boot server has its own.

Source: ssh-keygen(1).
"""

from pathlib import Path

from standfast.boot.identity.contents import HOST_KEY
from standfast.boot.program_call import call_checked
from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import BootNode, Site, list_dns_names
from standfast.linux.file_replacement import replace_file
from standfast.linux.files import read_file


def ensure_server_login_key(paths: BootPaths) -> bytes:
    """Return the boot server's public SSH key, creating it if necessary. Raises StandfastError, OSError."""
    return ensure_key_pair(Path(paths.ssh_key), "standfast-boot")


def render_peer_keys(paths: BootPaths, site: Site) -> bytes:
    """Return the authorized keys with which the nodes log in to each other. Raises StandfastError, OSError."""
    return "".join(f'from="{site.network}" {_public_host_key(paths, node)}\n' for node in site.nodes).encode()


def delete_host_keys(paths: BootPaths, node: str) -> None:
    """Delete a removed node's keys, so that they do not become valid again with its name. Raises OSError."""
    for file in Path(paths.host_keys, node).glob("*"):
        file.unlink()


def ensure_host_keys(paths: BootPaths, node: str) -> dict[str, bytes]:
    """Return a node's host keys by their file names; made where there are none. Raises StandfastError, OSError."""
    private = Path(paths.host_keys, node, HOST_KEY)
    public = ensure_key_pair(private, node)
    return {HOST_KEY: read_file(private), f"{HOST_KEY}.pub": public}


def write_known_hosts(paths: BootPaths, site: Site) -> None:
    """Write the nodes' host keys to the boot server's known_hosts. Raises StandfastError, OSError."""
    replace_file(Path(paths.known_hosts), render_known_hosts(paths, site))


def render_known_hosts(paths: BootPaths, site: Site) -> bytes:
    """Return a known_hosts file with all nodes. Raises StandfastError, OSError."""
    names = {node: (*list_dns_names(node.name, site.domain), node.address) for node in site.nodes}
    return "".join(f"{','.join(names[node])} {_public_host_key(paths, node)}\n" for node in names).encode()


def _public_host_key(paths: BootPaths, node: BootNode) -> str:
    kind, key, *_ = ensure_host_keys(paths, node.name)[f"{HOST_KEY}.pub"].decode().split()
    return f"{kind} {key}"


def ensure_key_pair(private: Path, comment: str) -> bytes:
    """Return a public key, creating the key pair if necessary. Raises StandfastError, OSError."""
    public = private.with_name(f"{private.name}.pub")
    if not (private.exists() and public.exists()):
        private.unlink(missing_ok=True)
        private.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        words = ("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", comment, "-f", str(private))
        call_checked(words, "openssh-client")
    return read_file(public)
