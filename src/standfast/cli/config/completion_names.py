"""`standfast names`: prints node, service and other names from the local cluster.conf for shell completion.

It does not import the configuration parser, so that it starts quickly. If the file cannot be read it prints
nothing, because an error message is of no use during completion.
"""

from contextlib import suppress
from xml.parsers import expat

from standfast.command_line.declaration import Argument, Command, Invocation
lazy from standfast.errors import StandfastError
lazy from standfast.operations.config.archive import open_archive
lazy from standfast.wire.control.config import LOCAL_FILE

CLUSTER_CONF = "{prefix}/etc/cluster/cluster.conf"  # as in wire/paths.py, which loads all of msgspec
BYTES_MAX = 16 * 1024 * 1024
ANSWER_S_MAX = 2.0  # the shell waits for the names
_PLACES = {
    "nodes": {"cluster/clusternodes/clusternode": ""},
    "services": {"cluster/rm/service": "", "cluster/rm/clone/service": "", "cluster/rm/vm": "vm:"},
    "devices": {"cluster/fencedevices/fencedevice": ""},
    "domains": {"cluster/rm/failoverdomains/failoverdomain": ""},
}


@Command(
    "standfast names",
    Argument(f"<{'|'.join(_PLACES)}>", key="kind"),
    description="Reads this node's cluster.conf and prints one name per line. Virtual machines are listed as vm:NAME.",
    usage_status=1,
)
def main(args: Invocation) -> int:
    """Print the names of one kind."""
    try:
        path = CLUSTER_CONF.format(prefix=args.environ.get("STANDFAST_PREFIX", "").rstrip("/"))
        with open(path, "rb") as file:  # noqa: PTH123 - pathlib takes long to load
            text = file.read(BYTES_MAX)
    except PermissionError:
        if (text := _fetch_from_daemon(args)) == b"":
            return 1
    except OSError:
        return 1
    args.out.write("".join(f"{name}\n" for name in extract_names(text, args.kind)))
    return 0


def _fetch_from_daemon(args: Invocation) -> bytes:
    """Return the cluster.conf that the daemon serves to members of the operator groups; b"" for other users."""
    try:
        return open_archive(args.environ, timeout_s=ANSWER_S_MAX).read(LOCAL_FILE).data
    except OSError, StandfastError:
        return b""


def extract_names(text: bytes, kind: str) -> list[str]:
    """Return the names of that kind in a cluster.conf, as far as it can be read."""
    places = _PLACES[kind]
    last_words = {place.rpartition("/")[2] for place in places}
    clones: list[str] = []
    found: dict[str, None] = {}
    path: list[str] = []
    primaries: list[str] = []  # of each clone so far

    def begin(element: str, attributes: dict[str, str]) -> None:
        path.append(element)
        if element == "clone":
            primaries.append(attributes.get("primaries", "0").strip())
        if element not in last_words or len(path) > 4:
            return
        before = places.get("/".join(path))
        name = attributes.get("name") or attributes.get("ref")
        if before is not None and name and name.isprintable():
            found[before + name] = None
            if path[-2] == "clone":
                if primaries[-1] != "0":
                    found[f"primary:{name}"] = None
                clones.append(name)

    parser = expat.ParserCreate()
    parser.StartElementHandler = begin
    parser.EndElementHandler = lambda _: path.pop()
    with suppress(expat.ExpatError):
        parser.Parse(text, True)
    nodes = extract_names(text, "nodes") if clones else ()
    return [*found, *(f"copy:{name}@{node}" for name in clones for node in nodes)]
