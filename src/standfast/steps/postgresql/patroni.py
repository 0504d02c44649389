"""Finds the Patroni that manages a data directory, and stops it without its server.

Source: the Patroni documentation, "Pause/Resume mode for the cluster" and "Environment Configuration Settings".
"""

import os
import re
import signal
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from standfast.decoding import UnreadableError
from standfast.linux.kernel_calls import open_pidfd, signal_pidfd, wait_for_process_exit
from standfast.linux.process_table import list_other_pids, read_proc_file
from standfast.linux.systemd import find_systemd
from standfast.steps.postgresql import units as postgresql_units
from standfast.steps.postgresql.account import RUN_S_MAX, ServerAccount, build_refusal
from standfast.steps.postgresql.patroni_config import (
    DynamicConfig,
    LocalConfig,
    build_local_config,
    find_arguments,
    parse_dynamic_config,
    parse_local_settings,
)
from standfast.wire.steps.postgresql_steps import TRANSLATED_TAGS, PatroniSetup

_REPLACEMENTS = {  # by tag or hook
    "failover_priority": "see: standfast constraint add",
    "callbacks": "a hook resource can run such commands; see: standfast resource add",
}
_DYNAMIC_FILE = "patroni.dynamic.json"


class Patroni:
    """The processes, units and settings with which Patroni manages one data directory. Usually there are none."""

    def __init__(self, data: Path, account: ServerAccount) -> None:
        """Raises RefusedError."""
        self._data, self._account = data.resolve(), account
        self._dynamic = self._read_dynamic_config()
        self._processes = dict(self._list_processes())

    @property
    def active_config(self) -> DynamicConfig | None:
        """The shared settings, unless they are left over from a Patroni that no longer manages the server."""
        if self._processes:
            return self._dynamic
        # An adoption leaves the file in place, because it keeps a Patroni that is started by mistake paused.
        was_adopted = Path(f"{self._data}.standfast").exists()
        return self._dynamic if self._dynamic and self._dynamic.is_paused and not was_adopted else None

    def inspect(self) -> PatroniSetup | None:
        """Describe Patroni, or return None if there is none. Raises RefusedError unless it can be replaced now."""
        dynamic = self.active_config
        if dynamic and dynamic.is_standby_cluster:
            raise build_refusal("Patroni runs a standby cluster, which is not supported; promote it first")
        self._require_pause()
        units, warnings = dict(self._list_idle_units()), list[str]()
        for pid, config in self._processes.items():
            if unit := postgresql_units.find_process_unit(pid, "patroni"):
                units[unit] = config
            else:
                warnings.append(
                    f"systemd does not run Patroni (process {pid}), so a rollback does not restart it; "
                    "make sure that nothing else does"
                )
        configs = (*self._processes.values(), *units.values())
        if not (configs or dynamic):
            return None
        features = {name for config in configs for name in config.features}
        warnings += (
            f"Patroni's {name} will no longer apply; {_REPLACEMENTS.get(name, 'it has no equivalent')}"
            for name in sorted(features.difference(TRANSLATED_TAGS))
        )
        return PatroniSetup(
            units=tuple(sorted(units)),
            rest_port=next((config.rest_port for config in configs if config.rest_port), 0),
            is_strict=bool(dynamic and dynamic.is_strict),
            warnings=tuple(warnings),
            tags=tuple(tag for tag in TRANSLATED_TAGS if tag in features),
        )

    def stop(self, units: Sequence[str]) -> None:
        """Stop Patroni and block its units. Raises RefusedError if it has been resumed."""
        self._require_pause()
        if units and (systemd := find_systemd()):
            postgresql_units.block_units(systemd, units, spares_children=True)
            systemd.stop(*units)
        for pid, _ in self._list_processes():
            with suppress(ProcessLookupError):
                _terminate(pid)

    def require_absence(self) -> None:
        """Raise RefusedError if Patroni is running."""
        for pid in self._processes:
            raise build_refusal(f"Patroni is running again (process {pid}); disable whatever starts it")

    def _require_pause(self) -> None:
        for pid in self._processes:
            if self._dynamic is None:
                raise build_refusal(f"Patroni (process {pid}) is waiting to fill {self._data}; stop it")
            if not self._dynamic.is_paused:
                option = "".join(f"-c {path} " for path in _locate_config(pid)[:1])
                raise build_refusal(f"Patroni is not paused; run: patronictl {option}pause --wait")

    def _read_dynamic_config(self) -> DynamicConfig | None:
        text = self._account.read_file(self._data / _DYNAMIC_FILE)
        try:
            return None if text is None else parse_dynamic_config(text)
        except UnreadableError as error:
            raise build_refusal(
                f"cannot read {self._data / _DYNAMIC_FILE} ({error}); restart Patroni, or delete the file if it is unused"
            ) from error

    def _list_processes(self) -> Iterator[tuple[int, LocalConfig]]:
        for pid in list_other_pids():
            with suppress(OSError):
                if self._is_candidate(pid):
                    entries = os.fsdecode(read_proc_file(pid, "environ")).split("\0")
                    config = self._read_config(
                        _locate_config(pid), dict(entry.partition("=")[::2] for entry in entries)
                    )
                    if not config.data_dir and self._dynamic:
                        raise build_refusal(
                            f"cannot find data_dir in the configuration of Patroni (process {pid}); pause it, then stop it"
                        )
                    if self._manages(config, Path(f"/proc/{pid}/cwd").readlink()):
                        yield pid, config

    def _is_candidate(self, pid: int) -> bool:
        """Return whether a process is a Patroni of the server's user, and not a container's."""
        return (
            find_arguments(_read_words(pid)) is not None
            and Path(f"/proc/{pid}").stat().st_uid == self._account.uid
            and Path(f"/proc/{pid}/root{self._data.parent}").samefile(self._data.parent)
        )

    def _list_idle_units(self) -> Iterator[tuple[str, LocalConfig]]:
        """Yield the units that would manage the server but have no process, as during an automatic restart."""
        if (systemd := find_systemd()) is None:
            return
        for unit in sorted({"patroni.service", *systemd.list_loaded_units("patroni*.service")}):
            command = re.search(r"argv\[\]=([^;]*)", systemd.read_property(unit, "ExecStart"))
            if command and systemd.read_property(unit, "MainPID") == "0":
                paths = [Path("/", word) for word in find_arguments(command[1].split()) or ()]
                config = self._read_config(paths, {})
                if self._manages(config, Path("/")) or (self._dynamic and not config.data_dir):
                    yield unit, config

    def _manages(self, config: LocalConfig, working_directory: Path) -> bool:
        return bool(config.data_dir) and (working_directory / config.data_dir).resolve() == self._data

    def _read_config(self, paths: Sequence[Path], environ: Mapping[str, str]) -> LocalConfig:
        texts = {"PATRONI_CONFIGURATION": environ.get("PATRONI_CONFIGURATION", "")}
        for path in paths:
            is_directory = self._account.can_access(path, "-d")
            files = sorted((*path.glob("*.yml"), *path.glob("*.yaml"))) if is_directory else [path]
            readable = (file for file in files if self._account.can_access(file, "-r"))
            texts |= {str(file): self._account.read_file(file) or "" for file in readable}
        settings = []
        for source, text in texts.items():
            try:
                settings.append(parse_local_settings(text))
            except UnreadableError as error:
                if self._dynamic:  # otherwise no Patroni has managed this server
                    raise build_refusal(f"cannot read Patroni's {source}: {error}; correct it") from error
        return build_local_config(settings, environ)


def _read_words(pid: int) -> list[str]:
    return os.fsdecode(read_proc_file(pid, "cmdline")).removesuffix("\0").split("\0")


def _locate_config(pid: int) -> list[Path]:
    directory = Path(f"/proc/{pid}/cwd").readlink()
    return [directory / word for word in find_arguments(_read_words(pid)) or () if not word.startswith("-")]


def _terminate(pid: int) -> None:
    """Let Patroni exit by itself, so that it disarms its watchdog."""
    pidfd = open_pidfd(pid)
    try:
        signal_pidfd(pidfd, signal.SIGTERM)
        if not wait_for_process_exit(pidfd, RUN_S_MAX):
            raise build_refusal(f"Patroni (process {pid}) has not exited after {RUN_S_MAX} s; see its log")
    finally:
        os.close(pidfd)
