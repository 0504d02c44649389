"""What the doctor reports about SELinux and FIPS mode."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.cli.doctor.node_checks import run_node_checks
from standfast.cli.doctor.security_checks import check_security_modes
from standfast.cli.doctor.tests.well_node import WELL

ENFORCE, CONTEXT, FIPS = "sys/fs/selinux/enforce", "proc/7/attr/current", "proc/sys/crypto/fips_enabled"
SERVICE, INIT = (f"system_u:system_r:{domain}:s0\0" for domain in ("unconfined_service_t", "init_t"))


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({FIPS: "0\n", CONTEXT: "unconfined\n"}, []),
        ({FIPS: "1\n"}, ["warning: enabled"]),
        ({ENFORCE: "1"}, ["ok: enforcing"]),
        ({ENFORCE: "1", CONTEXT: SERVICE}, ["ok: enforcing; the daemon runs as unconfined_service_t"]),
        ({ENFORCE: "1", CONTEXT: INIT}, ["error: enforcing; the daemon runs as init_t"]),
        ({ENFORCE: "0", CONTEXT: INIT}, ["warning: permissive; the daemon runs as init_t"]),
    ],
)
def test_enabled_modes_are_reported(tmp_path: Path, files: dict[str, str], expected: list[str]) -> None:
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(text)
    facts = replace(WELL, security_modes=tuple(check_security_modes(7, tmp_path)))
    added = set(run_node_checks(facts)) - set(run_node_checks(WELL))
    assert [f"{one.grade}: {one.what.partition(',')[0]}" for one in added] == expected
