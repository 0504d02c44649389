"""The table and the lines of `standfast forecast`."""

import io

from standfast.command_line.dispatch import dispatch_command
from standfast.errors import UnreachableError
from standfast.wire.control.forecast import (
    FailureForecast,
    FailureKind,
    Forecasts,
    GetForecast,
    ServiceForecast,
)
from standfast.wire.control.protocol import Answer, Call, Failure


def fate(
    service: str, target: str | None, after_ms: int = 0, because: str = "", *, bound: bool = False
) -> ServiceForecast:
    return ServiceForecast(
        service=service,  # type: ignore[arg-type]
        source="vapp1",
        target=target,
        after_ms=after_ms,
        because=because,
        is_bound=bound,
    )


NODE = FailureForecast(
    kind=FailureKind.NODE,
    subject="vapp1",
    fates=(
        fate("db", "vapp2", 6600),
        fate("here", None, because="no other node may run it"),
        fate("mail", "vapp2", 900, bound=True),
        fate("web", "vapp1", 2000, "it depends on db"),
    ),
)
DEVICE = FailureForecast(kind=FailureKind.FENCE_DEVICE, subject="pdu", text="nothing stops")
LINK = FailureForecast(kind=FailureKind.LINK, subject="vapp1,vapp2")


def run(answer: Answer | UnreachableError, *argv: str) -> tuple[int, str, str, list[Call]]:
    asked: list[Call] = []

    def ask(call: Call, **_: object) -> Answer:
        asked.append(call)
        if isinstance(answer, UnreachableError):
            raise answer
        return answer

    out, err = io.StringIO(), io.StringIO()
    return (
        dispatch_command("standfast forecast", argv, out, err, ask=ask),
        out.getvalue(),
        err.getvalue(),
        asked,
    )


def test_table_has_a_block_for_each_failure() -> None:
    status, out, err, asked = run(Forecasts(failures=(NODE, LINK, DEVICE)))
    assert (status, err, asked) == (0, "", [GetForecast()])
    assert out.splitlines()[2:] == [
        "vapp1               here down: no other node may run it",
        "                    db, mail -> vapp2, after 7 s or more",
        "                    web restarts on vapp1, after about 2 s",
        "link vapp1 - vapp2  nothing is interrupted",
        "fence device pdu    nothing stops",
    ]


def test_one_node_has_a_line_for_each_service() -> None:
    status, out, _, asked = run(Forecasts(failures=(NODE,), unrest=("ftp",)), "vapp1")  # type: ignore[arg-type]
    assert (status, asked) == (0, [GetForecast("vapp1")])
    assert out.splitlines() == [
        "If vapp1 fails now:",
        "  db    -> vapp2, after about 7 s",
        "  here  down: no other node may run it",
        "  mail  -> vapp2, after 1 s or more",
        "  web   restarts on vapp1, after about 2 s (it depends on db)",
        "This forecast applies once pending operations have finished: ftp",
    ]


def test_bad_arguments_and_a_stopped_daemon_give_clear_errors() -> None:
    assert run(DEVICE, "vapp1", "vapp2")[0] == 1  # type: ignore[arg-type]
    assert "standfast forecast: no daemon" in run(UnreachableError("no daemon", code="daemon-down"))[2]
    assert run(Failure(code="not-quorate", text="no quorum"))[2] == "standfast forecast: no quorum\n"
