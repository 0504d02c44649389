"""This node's part of a takeover from Pacemaker, and of its reversal.

Every stage can be repeated, and checks for itself that the other cluster manager cannot act on this node.
"""

import fcntl
import os
import shutil
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import assert_never

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.cluster.attributes.values import build_stored_record
from standfast.cluster.maintenance.requests import build_maintenance_record
from standfast.cluster.state import Drained
from standfast.cluster.store.durable_store import (
    DRAIN,
    RecordVersion,
    Store,
    StoredRecord,
    encode_store,
    put_record,
)
from standfast.conf.load import load_cluster
from standfast.decoding import collapse_to_line
from standfast.errors import RefusedError
from standfast.linux import file_replacement, files
from standfast.linux.programs import run_program
from standfast.linux.systemd import COROSYNC_UNIT, DAEMON_UNIT, DEVICE_UNIT, Systemd
from standfast.node.corosync.corosync_conf import is_generated_conf
from standfast.node.corosync.corosync_process import CONF
from standfast.node.files.boot_and_epoch import read_boot_id
from standfast.node.files.node_paths import NodePaths, create_node_directories
from standfast.operations.takeover.environment_files import read_environment
from standfast.pacemaker import sysconfig
from standfast.steps import node_checks, node_files, pacemaker_tools, takeover_files
from standfast.wire.attributes import AttributeKind
from standfast.wire.control.maintenance import Maintenance
from standfast.wire.steps import takeover_steps
from standfast.wire.steps.node_steps import Inspect, InstallFiles, NodeFacts, NodeFiles, StepResult
from standfast.wire.steps.takeover_steps import Journal, PacemakerEdit, Stage, TakeoverFacts, TakeoverStep

PACEMAKER_UNIT = "pacemaker.service"
_COROSYNC_UNITS = (COROSYNC_UNIT, DEVICE_UNIT)
_ETC = Path("/etc")


class _OriginalSetup(Struct, frozen=True):
    """How corosync was set up for Pacemaker."""

    corosync_conf: bytes
    enabled_units: tuple[str, ...]
    active_units: tuple[str, ...]


def run_step(step: TakeoverStep, paths: NodePaths, name_override: str) -> StepResult:
    """Run a step. Raises StandfastError, OSError."""
    match step:
        case takeover_steps.InspectTakeover():
            return _inspect_node(step, paths, name_override)
        case takeover_steps.InspectPacemaker():
            return StepResult(pacemaker=pacemaker_tools.inspect_pacemaker(step.wait_s))
        case takeover_steps.RunTakeoverStage():
            with _record_journal(paths, step.journal):
                if not step.store_only and (action := _ACTIONS.get(step.journal.stage)):
                    action(paths, _require_systemd(paths), step.journal)
        case takeover_steps.EditPacemaker():
            with _record_journal(paths, step.journal):
                _edit_pacemaker(step, paths)
        case _:
            assert_never(step)
    return StepResult(changed=True)


def _inspect_node(step: takeover_steps.InspectTakeover, paths: NodePaths, name_override: str) -> StepResult:
    with _hold_lock(paths):  # a step of a killed command may still be running
        journal = _read_journal(paths)
        facts = node_checks.inspect_node(paths, Inspect(step.node), name_override)
    systemd = _require_systemd(paths)
    found = TakeoverFacts(
        journal=journal,
        boot_id=read_boot_id(""),
        runs_pacemaker=systemd.is_busy(PACEMAKER_UNIT),
        uses_dlm=any(Path("/sys/kernel/dlm").glob("*")) or systemd.is_busy("dlm.service"),
        uses_sbd=systemd.is_busy("sbd.service") or systemd.is_enabled("sbd.service"),
        drbd_files=takeover_files.list_drbd_files_to_convert(_ETC),
        missing_sbd_settings=sysconfig.list_missing_sbd_settings(read_environment(_ETC, "sbd")),
        agent_variables=sysconfig.list_agent_variables(read_environment(_ETC, "pacemaker")),
    )
    if not step.conf:
        return StepResult(facts=facts, takeover=found)
    return _check_configuration(step, paths, name_override, facts, found)


def _check_configuration(
    step: takeover_steps.InspectTakeover,
    paths: NodePaths,
    name_override: str,
    facts: NodeFacts,
    found: TakeoverFacts,
) -> StepResult:
    # Every node step imports this module, and these imports are slow.
    import asyncio

    from standfast.node.fencing.standalone_devices import check_devices_of_running_nodes
    from standfast.this_machine.facts import load_with_machine_facts

    # Pacemaker's corosync has the ports.
    inspect = Inspect(step.node, step.conf)
    facts = node_checks.check_suitability(replace(facts, has_corosync=True), inspect, name_override)
    problems = list(facts.problems)
    if (unit_file := _ETC / "systemd/system" / PACEMAKER_UNIT).is_file():
        problems.append(f"{unit_file} prevents masking the unit; move its settings into a drop-in")
    loaded = load_with_machine_facts("cluster.conf", step.conf.encode(), os.environ)
    # Standfast neither probes nor starts an agent that needs a clone outside one, so its resource would not be found.
    if (
        loaded.cluster is None
        or loaded.lacks_agents
        or any(finding.code == "I131" for finding in loaded.findings)
    ):
        problems += loaded.lines
    else:
        others = [node for node in loaded.cluster.nodes if node.name != step.node]
        problems += asyncio.run(check_devices_of_running_nodes(others, paths.prefix))
        warnings = (f"cluster.conf: {finding.text} [{finding.code}]" for finding in loaded.findings)
        found = replace(found, warnings=tuple(warnings))
    return StepResult(facts=replace(facts, problems=tuple(problems)), takeover=found)


def _edit_pacemaker(step: takeover_steps.EditPacemaker, paths: NodePaths) -> None:
    match step.edit:
        case PacemakerEdit.PAUSE:
            pacemaker_tools.set_maintenance(enabled=True)
        case PacemakerEdit.LOAD_HANDOVER:
            attributes = step.journal.handover.attributes
            pacemaker_tools.write_attributes(a for a in attributes if a.kind is not AttributeKind.DURABLE)
        case PacemakerEdit.REPEAT_FAILED_PROBES:
            pacemaker_tools.repeat_failed_probes()
        case PacemakerEdit.PIN:
            pacemaker_tools.pin_resources(step.pins)
        case PacemakerEdit.RESUME:
            _require(not paths.cluster_conf.exists(), "Standfast is still configured")
            pacemaker_tools.set_maintenance(enabled=False)
        case _:
            assert_never(step.edit)


def _save_original_setup(paths: NodePaths, systemd: Systemd, _journal: Journal) -> None:
    if not (path := _get_setup_path(paths)).exists():
        setup = _OriginalSetup(
            files.read_file(CONF),
            tuple(filter(systemd.is_enabled, _COROSYNC_UNITS)),
            tuple(filter(systemd.is_busy, _COROSYNC_UNITS)),
        )
        file_replacement.replace_file_durably(path, json.encode(setup))


def _stop_pacemaker(paths: NodePaths, systemd: Systemd, journal: Journal) -> None:
    file_replacement.replace_file_durably(paths.state_dir / takeover_steps.CIB_FILE, journal.cib.encode())
    if systemd.is_busy(PACEMAKER_UNIT):
        if not systemd.has_job(PACEMAKER_UNIT):
            _require(pacemaker_tools.is_in_maintenance(), "Pacemaker has left maintenance mode")
        systemd.stop(PACEMAKER_UNIT)
    # Not earlier: without its KillMode=process, stopping the unit would kill the resources.
    systemd.mask(PACEMAKER_UNIT)
    file_replacement.sync_directory(_ETC / "systemd/system")


def _stop_corosync(paths: NodePaths, systemd: Systemd, _journal: Journal) -> None:
    _require_pacemaker_masked(systemd)
    _require(not paths.cluster_conf.exists(), "Standfast is already configured")
    for unit in filter(systemd.is_enabled, _COROSYNC_UNITS):
        systemd.disable(unit)  # the daemon's unit starts them
    systemd.stop(*_COROSYNC_UNITS)


def _install_standfast(paths: NodePaths, systemd: Systemd, journal: Journal) -> None:
    _require_pacemaker_masked(systemd)
    takeover_files.convert_drbd_files(_ETC, to_standfast=True)
    create_node_directories(paths)
    takeover_files.move_agent_state(takeover_files.PACEMAKER_AGENT_STATE, paths.output)
    # The store is written before cluster.conf, so that no daemon can start outside maintenance mode.
    decisions = encode_store(build_initial_store(journal, int(time.time())))
    node_files.install_files(
        paths, InstallFiles(NodeFiles(conf=journal.conf, key=journal.key, decisions=decisions))
    )


def build_initial_store(journal: Journal, now_s: int) -> Store:
    """Return the durable store of a first start: maintenance mode, the durable attributes and the standby nodes."""
    handover, nodes = journal.handover, load_cluster("cluster.conf", journal.conf.encode()).nodes
    store: Store = ()
    for record in (
        build_maintenance_record(Maintenance(now_s, takeover_steps.MAINTENANCE_PURPOSE)),
        *(
            build_stored_record(attribute)
            for attribute in handover.attributes
            if attribute.kind is AttributeKind.DURABLE
        ),
        *(
            StoredRecord(DRAIN, str(node.nodeid), permanent=json.encode(Drained(node.nodeid)).decode())
            for node in nodes
            if node.name in handover.standby
        ),
    ):
        store = put_record(store, record, RecordVersion(0, now_s * 1000))
    return store


def _start_standfast(_paths: NodePaths, systemd: Systemd, _journal: Journal) -> None:
    _require_pacemaker_masked(systemd)
    if not systemd.is_busy(DAEMON_UNIT):
        _run_standfast("node", "start", "--maintenance", "--no-wait", "--engine", "corosync")


def _adopt_units(_paths: NodePaths, systemd: Systemd, journal: Journal) -> None:
    takeover_files.convert_drop_ins(systemd, journal.units, to_standfast=True)


def _remove_standfast(paths: NodePaths, systemd: Systemd, journal: Journal) -> None:
    if not systemd.is_masked(PACEMAKER_UNIT):
        _require(not paths.cluster_conf.exists(), "Pacemaker is not masked")
        return  # the takeover did not get this far
    if systemd.is_busy(DAEMON_UNIT) or (is_generated_conf(CONF) and systemd.is_busy(COROSYNC_UNIT)):
        _run_standfast("node", "stop", "--keep-services")
    # Before Pacemaker can start, so that it never sees promotion scores from before a failover.
    stored, handover = pacemaker_tools.STORED_CIB, journal.handover
    pacemaker_tools.set_maintenance(enabled=True, cib_file=stored)
    pacemaker_tools.write_attributes(
        (a for a in handover.attributes if a.kind is AttributeKind.DURABLE), stored
    )
    pacemaker_tools.set_target_roles(handover.target_roles, stored)
    node_files.remove_files(paths)
    file_replacement.replace_file_durably(CONF, _read_original_setup(paths).corosync_conf, mode=0o644)
    takeover_files.convert_drbd_files(_ETC, to_standfast=False)
    takeover_files.move_agent_state(paths.output, takeover_files.PACEMAKER_AGENT_STATE)
    takeover_files.convert_drop_ins(systemd, journal.units, to_standfast=False)
    # A later takeover must not find this daemon's view of what is running.
    shutil.rmtree(paths.running_trees, ignore_errors=True)
    for path in (paths.attributes, paths.boot_marker, paths.last_status):
        file_replacement.remove_file(path)


def _start_pacemaker(paths: NodePaths, systemd: Systemd, _journal: Journal) -> None:
    _require(not paths.cluster_conf.exists(), "Standfast is still configured")
    if _get_setup_path(paths).exists():
        setup = _read_original_setup(paths)
        for unit in setup.enabled_units:
            systemd.enable(unit)
        for unit in setup.active_units:
            systemd.start(unit)
    systemd.unmask(PACEMAKER_UNIT)
    systemd.start(PACEMAKER_UNIT)


def _discard_original_setup(paths: NodePaths, _systemd: Systemd, _journal: Journal) -> None:
    file_replacement.remove_file(_get_setup_path(paths))


_ACTIONS: dict[Stage, Callable[[NodePaths, Systemd, Journal], None]] = {
    Stage.PAUSE_PACEMAKER: _save_original_setup,
    Stage.STOP_PACEMAKER: _stop_pacemaker,
    Stage.STOP_COROSYNC: _stop_corosync,
    Stage.INSTALL_STANDFAST: _install_standfast,
    Stage.START_STANDFAST: _start_standfast,
    Stage.ADOPT_UNITS: _adopt_units,
    Stage.REMOVE_STANDFAST: _remove_standfast,
    Stage.START_PACEMAKER: _start_pacemaker,
    Stage.REVERTED: _discard_original_setup,
}


@contextmanager
def _hold_lock(paths: NodePaths) -> Iterator[None]:
    paths.run_dir.mkdir(parents=True, exist_ok=True)
    with file_replacement.open_descriptor(
        paths.run_dir / "takeover.lock", os.O_RDWR | os.O_CREAT
    ) as descriptor:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield


@contextmanager
def _record_journal(paths: NodePaths, journal: Journal) -> Iterator[None]:
    """Store the journal and exclude other steps, unless another command has written one that its sender has not seen."""
    with _hold_lock(paths):
        stored = _read_journal(paths)
        is_current = stored is None or stored.owner == journal.owner or stored.serial <= journal.base
        _require(is_current, "another takeover or revert has run meanwhile")
        path = paths.state_dir / takeover_steps.JOURNAL_FILE
        paths.state_dir.mkdir(parents=True, exist_ok=True)
        path.parent.mkdir(mode=0o700, exist_ok=True)
        file_replacement.replace_file_durably(path, json.encode(journal))
        yield


def _read_journal(paths: NodePaths) -> Journal | None:
    path = paths.state_dir / takeover_steps.JOURNAL_FILE
    try:
        return takeover_steps.decode_journal(files.read_file(path), str(path))
    except FileNotFoundError:
        return None


def _get_setup_path(paths: NodePaths) -> Path:
    return (paths.state_dir / takeover_steps.JOURNAL_FILE).with_name("original.json")


def _read_original_setup(paths: NodePaths) -> _OriginalSetup:
    return files.read_typed_json(_get_setup_path(paths), _OriginalSetup)


def _require_systemd(paths: NodePaths) -> Systemd:
    if (systemd := node_files.find_unit_manager(paths)) is None:
        text = f"could not find the systemd unit {DAEMON_UNIT}; install the Standfast package"
        raise RefusedError(text, code="step-failed")
    return systemd


def _require_pacemaker_masked(systemd: Systemd) -> None:
    is_off = systemd.is_masked(PACEMAKER_UNIT) and not systemd.is_busy(PACEMAKER_UNIT)
    _require(is_off, "Pacemaker has been unmasked or started")


def _require(condition: object, reason: str) -> None:
    if not condition:
        raise RefusedError(f"could not continue, because {reason}", code="step-failed")


def _run_standfast(*arguments: str) -> None:
    command = (str(Path(sys.executable).with_name("standfast")), *arguments)
    result = run_program(command, timeout_s=None)
    if result.returncode:
        text = f'could not run "standfast {" ".join(arguments[:2])}": {collapse_to_line(result.stderr, 600)}'
        raise RefusedError(text, code="step-failed")
