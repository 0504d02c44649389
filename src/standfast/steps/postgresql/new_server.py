"""Chooses the programs and paths of a database that does not exist yet, as the distribution's packages would."""

import re
from pathlib import Path

from standfast.steps.postgresql.account import ServerAccount, build_refusal
from standfast.wire.postgresql_formats import VERSIONS, describe_unsupported_version
from standfast.wire.steps.postgresql_steps import InspectPostgresql, PostgresqlServer

EMPTY_BYTES = 40 * 2**20  # a new database with its first WAL segment

_BINDIRS = (
    *(
        pattern.format(version)
        for version in reversed(VERSIONS)
        for pattern in ("/usr/lib/postgresql/{}/bin", "/usr/pgsql-{}/bin")
    ),
    "/usr/bin",
)
_DEBIAN_HOME = Path("/var/lib/postgresql")


def plan_server(step: InspectPostgresql) -> PostgresqlServer:
    """Describe the server, with the newest supported programs unless others are given. Raises RefusedError."""
    account = ServerAccount("postgres")
    candidates = (step.bindir,) if step.bindir else _BINDIRS
    if (bindir := next((path for path in candidates if Path(path, "postgres").is_file()), None)) is None:
        raise build_refusal(
            f"PostgreSQL is not in {step.bindir or 'the usual places'}; install it, or give its --bindir"
        )
    found = re.search(r"\(PostgreSQL\) ([0-9]+)", account.run(Path(bindir, "postgres"), "--version"))
    if problem := describe_unsupported_version(version := found[1] if found else ""):
        raise build_refusal(problem)
    data = Path(step.directory or _choose_directory(bindir, version))
    config, unit = data / "postgresql.conf", ""
    if data.parent == _DEBIAN_HOME / version:
        packaged = Path("/etc/postgresql", version, data.name, "postgresql.conf")
        config, unit = packaged if packaged.exists() else config, f"postgresql@{version}-{data.name}.service"
    return PostgresqlServer(
        user=account.name,
        bindir=bindir,
        unit=unit,
        directory=str(data),
        config_file=str(config),
        identity="",
        version=int(version),
        port=step.port,
        size=EMPTY_BYTES,
        needed_files=(),
        warnings=(),
    )


def _choose_directory(bindir: str, version: str) -> Path:
    if _DEBIAN_HOME.is_dir():
        return _DEBIAN_HOME / version / "main"
    return Path("/var/lib/pgsql", "" if bindir == "/usr/bin" else version, "data")
