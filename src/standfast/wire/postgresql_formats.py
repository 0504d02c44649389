"""The PostgreSQL versions whose control file and WAL the agent reads. Each has been tested with real servers.

These formats change without notice between major versions, and a misread position loses writes in a failover.
Source: the PostgreSQL sources, catalog/pg_control.h and access/xlog_internal.h.
"""

VERSIONS = range(15, 20)
CHECKPOINT_BYTES = {1300: 88, 1700: 88, 1800: 88, 1905: 96}  # sizeof(CheckPoint), by PG_CONTROL_VERSION
OVERWRITE_FLAGS = {0xD110: 8, 0xD113: 8, 0xD116: 8, 0xD118: 8, 0xD122: 4}
"""XLP_FIRST_IS_OVERWRITE_CONTRECORD, which is the highest page flag, by XLOG_PAGE_MAGIC."""
VERSION_REMEDY = f"use a released version from {VERSIONS[0]} to {VERSIONS[-1]}"


def describe_unsupported_version(version: str, control_version: int | None = None) -> str:
    """Return why a major version, or its control file, cannot be replicated, or "" if it can."""
    if version not in map(str, VERSIONS):
        return f"PostgreSQL {version[:10] or 'of an unknown version'} is not supported; {VERSION_REMEDY}"
    if control_version is not None and control_version not in CHECKPOINT_BYTES:
        return f"pg_control version {control_version} is not supported; {VERSION_REMEDY}"
    return ""
