"""The node steps of `standfast replica set`. They edit the primary's postgresql.auto.conf, which the agent distributes.

ALTER SYSTEM can neither change several settings at once, nor tell whether the server would start with them.
Source: postgres(1), option -C; the PostgreSQL documentation, "Setting Parameters" and pg_file_settings.
"""

import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from pathlib import Path

from msgspec import json, structs

from standfast.agents.contract import Exit, OperationError
from standfast.agents.postgresql import config_snapshots, layout, settings, sql
from standfast.agents.postgresql.config_includes import BYTES_MAX, LOCAL_SUFFIX, join_lines
from standfast.agents.postgresql.file_settings import AUTOMATIC, describe_settings_error, expand_settings_file
from standfast.agents.postgresql.instance import JSON_BYTES_MAX, Instance, read_text, update_file
from standfast.conf.redact import redact_arguments
from standfast.decoding import UnreadableError, from_json
from standfast.linux.programs import try_program
from standfast.linux.waiting import wait_until
from standfast.wire.steps.database_settings import SettingChange, SettingFacts, Settings, merge_history
from standfast.wire.steps.postgresql_steps import REPLICATION_SETTINGS
from standfast.wire.steps.replacements import DataAction, ReplaceData

_CIPHERS_S_MAX = 30.0
HISTORY = "setting-history.json"  # in the agent's directory
QUERY_S_MAX = 30.0
ARRIVAL_S_MAX = 30.0  # how long a secondary waits for the primary's file

_LINE = re.compile(
    r"^[ \t]*([\w.]++)[ \t]*+=?[ \t]*(?:'((?:[^'\\\n]|\\.|'')*+)'|([^\s#']*)).*\n?", re.MULTILINE
)
_MANAGED = frozenset(
    (*REPLICATION_SETTINGS, "hba_file", "ident_file", "include", "include_dir", "include_if_exists")
)
# The agent passes these to the server, but derives them from the administrator's values.
_DERIVED = frozenset(("restore_command", "ssl", "ssl_cert_file", "ssl_key_file", "unix_socket_directories"))
_PLUGINS = "$libdir/plugins/"  # the only directory that local_preload_libraries may use
_RESTART_NAMES = "select lower(name) from pg_settings where context = 'postmaster'"
_REJECTED_NAMES = """select lower(f.name) from pg_file_settings f join pg_settings s on lower(s.name) = lower(f.name)
    where error is not null and context <> 'postmaster'"""


def perform_step(instance: Instance, step: ReplaceData) -> SettingFacts:
    """Check, write or wait for the step's settings, and describe the copy's. Raises OperationError."""
    restart_names: list[str] = []
    if step.action is DataAction.CHECK_SETTINGS:
        _check_settings(instance, step.settings)
        if not instance.is_standby():
            restart_names = sql.run_sql(instance, _RESTART_NAMES, limit_s=QUERY_S_MAX).split()
    elif step.action is DataAction.WRITE_SETTINGS:
        with layout.lock_files(instance):
            _write_settings(instance, step.settings)
    elif step.action is DataAction.AWAIT_SETTINGS:
        wait_until(lambda: not _list_changes(instance, step.settings), ARRIVAL_S_MAX, 0.2)
    if step.history:
        with layout.lock_files(instance):
            history = merge_history(*_read_history(instance), *step.history)
            update_file(instance.work / HISTORY, json.encode(history).decode())
    changes = _list_changes(instance, step.settings)
    return SettingFacts(
        values=_mask_values(parse_values(read_text(instance.data / AUTOMATIC))),
        changes=tuple(
            structs.replace(change, needs_restart=change.name in restart_names) for change in changes
        ),
        history=_read_history(instance),
        local_files=_map_local_files(instance, step.settings)
        if step.action is DataAction.CHECK_SETTINGS
        else {},
    )


def parse_values(text: str) -> dict[str, str]:
    """Return the values in postgresql.auto.conf by lower-case name. Raises OperationError if it is too large."""
    if len(text) > BYTES_MAX:
        raise OperationError(Exit.GENERIC, f"{AUTOMATIC} is larger than {BYTES_MAX >> 20} MiB; shorten it")
    return {
        name.lower(): bare or re.sub(r"['\\](['\\])", r"\1", quoted)
        for name, quoted, bare in _LINE.findall(text)
    }


def edit_values(text: str, wanted: Settings) -> str:
    """Return the text of postgresql.auto.conf with these values."""
    kept = _LINE.sub(lambda line: "" if line[1].lower() in wanted else line[0], text).removesuffix("\n")
    added = (f"{name} = {sql.quote_value(value)}" for name, value in wanted.items() if value is not None)
    return "".join(f"{line}\n" for line in (kept, *added) if line)


def _list_login_libraries(wanted: Settings) -> list[str]:
    """Return the libraries that each session would load, in the syntax of shared_preload_libraries."""
    names = (library.strip(' "') for library in (wanted.get("local_preload_libraries") or "").split(","))
    plugins = (f'"{_PLUGINS}{name.removeprefix(_PLUGINS)}"' for name in names if name)
    return [library for library in (wanted.get("session_preload_libraries"), *plugins) if library]


def _mask_values(values: Mapping[str, str | None]) -> dict[str, str]:
    pairs = (
        (name, os.fsencode(setting_value).decode(errors="replace"))
        for name, setting_value in values.items()
        if setting_value is not None
    )
    return dict(redact_arguments(tuple(pairs), ""))


def _list_changes(instance: Instance, wanted: Settings) -> list[SettingChange]:
    values = parse_values(read_text(instance.data / AUTOMATIC))
    old, new = _mask_values(values), _mask_values(wanted)
    changed = (name for name, value in wanted.items() if values.get(name) != value)
    return [SettingChange(name=name, old=old.get(name), new=new.get(name)) for name in changed]


def _map_local_files(instance: Instance, wanted: Settings) -> dict[str, str]:
    """Return the node's own file for each wanted setting to which such a file gives another value."""
    return {
        name: str(line.path)
        for line in expand_settings_file(instance.config)
        if str(line.path).endswith(LOCAL_SUFFIX)
        for name, value in parse_values(line.text).items()
        if wanted.get(name) not in {None, value}
    }


def _read_history(instance: Instance) -> tuple[SettingChange, ...]:
    with suppress(UnreadableError):
        return from_json(
            read_text(instance.work / HISTORY), tuple[SettingChange, ...], bytes_max=JSON_BYTES_MAX
        )
    return ()


def _check_settings(instance: Instance, wanted: Settings) -> None:
    """Raise OperationError unless the settings would take effect, and this node's server would start with them."""
    managed = _MANAGED | (settings.list_enforced_names(instance) - _DERIVED)
    for name, value in wanted.items():
        if value is not None and name in managed:
            raise OperationError(Exit.GENERIC, f"the cluster manages {name}; leave it out")
        is_path = name.startswith("ssl_") and name.endswith(("_file", "_dir"))
        if value and is_path and not os.access(instance.data / value, os.R_OK, effective_ids=True):
            raise OperationError(Exit.GENERIC, f"the server cannot read {value}; provide it on every node")
    if (ciphers := wanted.get("ssl_ciphers")) is not None:  # the rehearsal ends before TLS is set up
        # The server uses the system's OpenSSL, whose version and policy may differ from those of our Python.
        listed = try_program(("openssl", "ciphers", "--", ciphers), timeout_s=_CIPHERS_S_MAX)
        if listed is None:
            raise OperationError(
                Exit.GENERIC, "cannot run openssl to check ssl_ciphers; install that package"
            )
        if listed.returncode:
            raise OperationError(Exit.GENERIC, "ssl_ciphers selects no cipher; choose another")
    text = edit_values(read_text(instance.data / AUTOMATIC), wanted)
    needed_mb = _rehearse_start(instance, text)
    if needed_mb > (memory_mb := os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") >> 20):
        raise OperationError(
            Exit.GENERIC,
            f"the server would need {needed_mb} MiB of shared memory, but the node has {memory_mb} MiB; lower it",
        )
    if libraries := _list_login_libraries(wanted):  # a missing one would prevent every login
        _rehearse_start(instance, edit_values(text, {"shared_preload_libraries": ",".join(libraries)}))


def _rehearse_start(instance: Instance, automatic: str) -> int:
    """Run a start up to the allocation of shared memory, in a scratch directory, and return that size in MiB.

    By then, the server has compared its settings with each other and has loaded its libraries.
    """
    with tempfile.TemporaryDirectory(prefix="rehearsal-", dir=instance.work) as directory:
        Path(directory, "global").mkdir()
        for name in ("PG_VERSION", "global/pg_control"):
            shutil.copy(instance.data / name, Path(directory, name))
        text = join_lines(expand_settings_file(instance.config)) + automatic
        update_file(Path(directory, "postgresql.conf"), text)
        Path(directory, AUTOMATIC).touch()
        options = (f"--data_directory={directory}", "--ssl=off", "--log_line_prefix=", "--lc_messages=C")
        words = (instance.find_program("postgres"), "-C", "shared_memory_size", "-D", directory, *options)
        with instance.spawn(
            (*words, "--log_destination=stderr"), subprocess.PIPE, subprocess.PIPE
        ) as process:
            try:
                output, errors = process.communicate(timeout=QUERY_S_MAX)
            except subprocess.TimeoutExpired:
                process.kill()
                raise OperationError(Exit.GENERIC, f"postgres timed out after {QUERY_S_MAX:.0f} s") from None
    if process.returncode:
        cause = re.sub(
            r' in file ".*" line [0-9]+', "", describe_settings_error(errors.decode(errors="replace"), ())
        )
        raise OperationError(Exit.GENERIC, f"PostgreSQL rejects the settings: {cause}")
    return int(output.split()[-1])


def _write_settings(instance: Instance, wanted: Settings) -> None:
    """Change the file and reload the server, or raise OperationError and leave the file as it was."""
    if not instance.find_postmaster() or instance.is_standby():
        raise OperationError(Exit.GENERIC, "its copy is no longer the primary; repeat the command")
    if problem := config_snapshots.check_access_files(instance):  # the agent would distribute nothing
        raise OperationError(Exit.GENERIC, f"{problem}; correct that file first")
    before = read_text(file := instance.data / AUTOMATIC)
    with ExitStack() as undo:
        update_file(file, edit_values(before, wanted))
        undo.callback(update_file, file, before)
        # Only a running server rejects an invalid value for an extension.
        if rejected := wanted.keys() & sql.run_sql(instance, _REJECTED_NAMES, limit_s=QUERY_S_MAX).split():
            raise OperationError(
                Exit.GENERIC, f"PostgreSQL rejects the value of {min(rejected)}; choose another"
            )
        undo.pop_all()
    settings.signal_reload(instance)
