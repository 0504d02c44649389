"""Records for tasks: operations on nodes that continue after the user closes the browser."""

from enum import StrEnum

from msgspec import Struct

from standfast.console.store.records import pin_released_name
from standfast.wire.management.ricci import Right


class TaskState(StrEnum):
    """The state of a task or step."""

    RUNNING = "running"
    DONE = "done"
    FAILED = "failed"
    LOST = "lost"  # connection lost or console restarted; may still be running on the node


class Step(Struct, frozen=True, kw_only=True):
    """One step of a task on `node`, or on all nodes if that is ""."""

    node: str
    what: str
    state: TaskState | None = None  # None: it has not begun
    text: str = ""  # what went wrong, or what came of it
    subjects: tuple[str, ...] = ()  # in a bulk action: the full names of the step's nodes or services


class Task(Struct, frozen=True, kw_only=True):
    """A command or multi-step operation. `status` is a command's exit status."""

    id: str
    cluster: str  # an id; "": it is about none yet
    title: str  # the command as it would be typed, or a sentence
    account: str
    host: str
    began_ms: int
    ended_ms: int = 0
    state: TaskState = TaskState.RUNNING
    status: int | None = None
    node: str = ""  # where a command was to run; "": anywhere
    text: str = ""  # why it failed
    steps: tuple[Step, ...] = ()
    token_id: str = ""  # of the API token that started it; "": a browser session
    action: str = ""  # the key of a bulk action that can be resumed, such as "drain"
    target: str = ""  # the node that this action starts services on
    permissions: tuple[Right, ...] = ()  # required to read the output; (): stored by an earlier release
    is_cancellable: bool = False  # while it runs, it can be stopped before its remaining steps
    cancelled_by: str = ""  # the account that has cancelled it


@pin_released_name("Printed")
class OutputChunk(Struct, frozen=True, kw_only=True):
    """A chunk of a command's output."""

    place: int  # from 0
    text: str
    is_error: bool = False
