"""The boundaries at which the daemon survives a defect in code that schedules services or only explains.

Like logging, the reporter is configured once for the process. Only the daemon sets one, so that every defect is raised
in tests, in the simulator and in a replay.
"""

from collections.abc import Callable
from typing import ClassVar

SCHEDULING = "scheduling services"
IN_CORE = "raised during a step of the core"  # the note on an exception that no boundary may suppress


class DefectBoundary:
    """A `with` block that reports an exception and is then left early."""

    reporter: ClassVar[Callable[[str, Exception], None] | None] = None

    def __init__(self, activity: str) -> None:
        """`activity` completes the phrase "internal error while ..."."""
        self._activity = activity

    def __enter__(self) -> None:
        """Enter the block."""

    def __exit__(self, _kind: object, failure: BaseException | None, _trace: object) -> bool:
        """Report and suppress a defect. A memory shortage is not one."""
        report = DefectBoundary.reporter
        if report is None or not isinstance(failure, Exception) or isinstance(failure, MemoryError):
            return False
        if IN_CORE in getattr(failure, "__notes__", ()):
            return False
        report(self._activity, failure)
        return True
