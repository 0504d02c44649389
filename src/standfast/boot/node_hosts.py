"""Updates /etc/hosts and the peers' SSH keys on running nodes, so that they follow the list of nodes and devices."""

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

from standfast.boot.identity.contents import HOSTS, PEER_LOGIN_FILES, merge_hosts
from standfast.boot.identity.identities import collect_node_files, read_shared_contents
from standfast.boot.identity.sealing import pack_files
from standfast.boot.node_ssh import ANSWER_S_MAX, ASKED_AT_ONCE, run_on_node
from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import BootNode, Site
from standfast.wire.paths import PREFIX_VARIABLE

_FILE = f'"${PREFIX_VARIABLE}"/{HOSTS}'
_REPLACE = f"cat >{_FILE}.$$ && chmod 644 {_FILE}.$$ && mv {_FILE}.$$ {_FILE}"
_UNPACK = f'tar -xz --warning=no-timestamp -C "${PREFIX_VARIABLE}"/'


def update_node_hosts(
    paths: BootPaths, site: Site, nodes: Sequence[BootNode], say: Callable[[str], None]
) -> None:
    """Give each reachable node the entries that it would get at its next boot. Raises StandfastError, OSError."""
    shared = read_shared_contents(paths, site)

    def update(node: BootNode) -> str:
        files = collect_node_files(paths, site, node, shared)
        login = pack_files({path: files[path] for path in PEER_LOGIN_FILES if path in files})
        result = run_on_node(paths, node, (f"{_UNPACK} && cat {_FILE}",), login, limit_s=ANSWER_S_MAX)
        text = merge_hosts(files[HOSTS].data.decode(errors="replace"), result.output)
        if not result.is_reached or text.split() == result.output.split():
            return ""
        result = result if result.exit_code else run_on_node(paths, node, (_REPLACE,), text.encode())
        if result.exit_code != 0:
            return f"cannot update /{HOSTS} on {node.name}, which gets it at its next boot: {result.error}"
        return f"updated /{HOSTS} on {node.name}"

    with ThreadPoolExecutor(ASKED_AT_ONCE) as pool:
        for message in filter(None, pool.map(update, nodes)):
            say(message)
