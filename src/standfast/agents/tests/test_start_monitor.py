"""The monitor that ends a start, and the time that a PostgreSQL primary has to answer one."""

import io
import time
from collections.abc import Mapping
from typing import TextIO

import pytest

from standfast.agents.contract import (
    Exit,
    OperationError,
    build_agent_entry_point,
    get_hang_timeout_s,
    validate_noop,
)
from standfast.wire.agent_calls import DEADLINE_VARIABLE, START_DEPTH_VARIABLE


@pytest.mark.parametrize("agent", ["systemd", "drbd-replica"])
@pytest.mark.parametrize(
    ("result", "depth", "expected"),
    [(Exit.NOT_RUNNING, "", 1), (Exit.NOT_RUNNING, "-1", 0), (Exit.RUNNING_PRIMARY, "", 0)],
)
def test_start_must_pass_an_enabled_monitor_of_depth_0(
    agent: str, result: Exit, depth: str, expected: int
) -> None:
    def monitor(_env: Mapping[str, str], _out: TextIO) -> None:
        raise OperationError(result, "checked")

    env = {f"OCF_RESKEY_{name}": "one" for name in ("name", "unit", "resource")}
    main = build_agent_entry_point(agent, validate_noop, validate_noop, monitor)
    assert main("start", {**env, START_DEPTH_VARIABLE: depth}, io.StringIO()) == expected


@pytest.mark.parametrize(
    ("timeout_s", "allowed_s", "expected_s"), [(30, 120, 20), (30, 30, 30), (300, 300, 300)]
)
def test_ping_gets_a_configured_timeout(timeout_s: int, allowed_s: int, expected_s: int) -> None:
    env = {
        "OCF_RESKEY_RGMANAGER_meta_timeout": str(timeout_s),
        DEADLINE_VARIABLE: str(time.monotonic() + allowed_s),
    }
    assert get_hang_timeout_s(env, 20) == pytest.approx(expected_s, abs=3)
