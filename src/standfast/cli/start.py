"""Entry points that import each command lazily, so that Ctrl-C exits quietly even during startup.

`pyproject.toml` names these functions; next to nothing is loaded before them.
"""

import gc
import sys
from collections.abc import Callable

INTERRUPTED = 130  # what a shell reports of a program that SIGINT ended
# These first arguments, of which shell completion uses `names`, are answered without msgspec.
_LIGHT_ARGUMENTS = frozenset(("names", "help", "-h", "--help", "-V", "--version"))


def _make_entry_point(module: str) -> Callable[[], int]:
    def begin() -> int:
        try:
            gc.disable()  # imported objects are permanent, so collecting them now or at exit is wasted time
            if _LIGHT_ARGUMENTS.isdisjoint(sys.argv[1:2]):
                _import_msgspec_alone()
            command = __import__(f"standfast.cli.{module}", fromlist=["run"])
            gc.freeze()
            gc.enable()
            status: int = command.run()
            gc.freeze()  # the subcommand has imported more, and Python would search all of it for garbage at exit
        except KeyboardInterrupt:
            return INTERRUPTED
        return status

    return begin


def _import_msgspec_alone() -> None:
    """Import msgspec without its optional typing_extensions, and leave its other formats until they are used."""
    if "typing_extensions" in sys.modules:
        return
    sys.modules["typing_extensions"] = None  # type: ignore[assignment]  # importing it raises ImportError
    sys.set_lazy_imports("all")
    __import__("msgspec.json")
    sys.set_lazy_imports("normal")
    del sys.modules["typing_extensions"]


ccs = _make_entry_point("rhcs.ccs")
ccs_config_dump = _make_entry_point("rhcs.ccs_config_dump")
ccs_config_validate = _make_entry_point("rhcs.ccs_config_validate")
ccs_test = _make_entry_point("rhcs.ccs_test")
ccs_tool = _make_entry_point("rhcs.ccs_tool")
clufindhostname = _make_entry_point("rhcs.clufindhostname")
clulog = _make_entry_point("rhcs.clulog")
clustat = _make_entry_point("rhcs.clustat")
clusvcadm = _make_entry_point("rhcs.clusvcadm")
cman_tool = _make_entry_point("rhcs.cman_tool")
fence_ack_manual = _make_entry_point("rhcs.fence_ack_manual")
fence_node = _make_entry_point("rhcs.fence_node")
fence_tool = _make_entry_point("rhcs.fence_tool")
mkqdisk = _make_entry_point("rhcs.mkqdisk")
standfast = _make_entry_point("standfast")
