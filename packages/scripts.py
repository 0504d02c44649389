"""What runs when a package is installed, replaced or removed: the pieces of shell in files/, filled in for its contents."""

from pathlib import Path

from packages.contents import AGENT, FILES, PREVIOUS_PACKAGES
from packages.runtime import PYTHON
from standfast.agents.catalogue import RESOURCE_AGENTS
from standfast.resources.builtin import NON_OVERRIDABLE_AGENTS
from standfast.wire.protocol_versions import CLUSTER_TOO_OLD, PROTOCOL_VERSION_MIN

# Deletes the bytecode that no package owns: that of the system's Python for standfast.client, and that of release 0.4.0.
UNCOMPILE = (
    f"find /usr/lib/standfast/lib \\( -name '*.pyc' ! -name '*.cpython-{PYTHON.replace('.', '')}.pyc'"
    " -o -type d -empty \\) -delete || true"
)
UNCACHE = UNCOMPILE.replace("-name '*.pyc'", "-path '*/__pycache__/*'")  # spares what replacing.sh has kept
_UNLINK = (
    f"find /usr/share/cluster -maxdepth 1 -lname /{AGENT} -delete\n"
    "find /usr/sbin/ -maxdepth 1 -lname /usr/lib/standfast/bin/fence_watchdog -delete"
)
_LINKED = [
    kind for kind in RESOURCE_AGENTS if kind in NON_OVERRIDABLE_AGENTS
]  # a site may have its own of the others
_PIECES = ("replacing", "installed", "removing", "removed", "purged")


def pieces(release: str, folder: Path) -> dict[str, str]:
    """Return each piece by its name, for the files below a folder."""
    names = sorted(path.name for path in (folder / "usr/lib/systemd/system").glob("standfast-*.service"))
    words = {
        "@RELEASE@": release,
        "@PROTOCOL_MIN@": str(PROTOCOL_VERSION_MIN),
        "@CLUSTER_TOO_OLD@": CLUSTER_TOO_OLD,
        "@PREVIOUS_PACKAGES@": " ".join(PREVIOUS_PACKAGES),
        "@UNCOMPILE@": UNCOMPILE,
        "@UNLINK@": _UNLINK,
        "@AGENTS@": " ".join(_LINKED),
        "@UNITS@": " ".join(name for name in names if "@" not in name),
        "@TEMPLATES@": " ".join(name for name in names if "@" in name),
    }
    found = {}
    for name in _PIECES:
        text = (FILES / f"{name}.sh").read_text()
        for word, filling in words.items():
            text = text.replace(word, filling)
        found[name] = text
    return found
