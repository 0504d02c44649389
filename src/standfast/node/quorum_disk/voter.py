"""The main loop of qdiskd, which connects the election to the disk and to corosync.

Disk I/O runs in a thread, so a hung disk only lets the lease expire. Calls to corosync block the loop on purpose: a node
whose corosync hangs must stop renewing its lease.
"""

import logging
import os
import secrets
import select
import sys
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import suppress
from pathlib import Path

from msgspec import json

from standfast.engine.corosync.corosync_library import CorosyncError, VotequorumConnection
from standfast.linux.block_device import DiskError
from standfast.linux.file_replacement import remove_file, replace_file
from standfast.linux.quorum_disk_device import StatusExchange
from standfast.membership.disk_election import DiskElection
from standfast.node.quorum_disk.heuristics import HeuristicRunner, compute_score
from standfast.node.quorum_disk.run_files import SETTINGS_FILE, STATE_FILE, Settings, State, read_run_file
from standfast.node.quorum_disk.status import build_storage_item, render_status_file
from standfast.node.stall_detection import read_boottime_ms
from standfast.wire.health import WarningFields
from standfast.wire.quorum_disk import Claim, StatusBlock, hash_cluster_name

POLLS_PER_VOTE_TIMEOUT = 6
RELEASE_TIMEOUT_S = 3.0

logger = logging.getLogger(__name__)


class Voter:
    """Votes for one quorum disk through one connection to corosync."""

    def __init__(self, run_dir: Path, settings: Settings, wakeup: tuple[int, int]) -> None:
        """Writing to the pipe `wakeup` interrupts the loop's wait. Raises CorosyncError."""
        self._corosync = VotequorumConnection(ring=self._handle_ring, quorate=lambda: None)
        self._run_dir, self._settings, self._wakeup = run_dir, settings, wakeup
        own = StatusBlock(heartbeat=secrets.randbits(62), cluster=hash_cluster_name(settings.cluster))
        self._election = DiskElection(nodeid=settings.nodeid, disk=settings.disk, own=own)
        self._exchange = StatusExchange(settings.nodeid, settings.disk.label, settings.disk.device)
        self._disk_thread, self._file_thread = ThreadPoolExecutor(1), ThreadPoolExecutor(1)
        for executor in (self._disk_thread, self._file_thread):
            executor.submit(int)  # starts its thread, which may be impossible later
        self._cycle: Future[dict[int, StatusBlock]] | None = None
        self._file_write: Future[None] | None = None
        self._closing: Future[None] | None = None
        self._heuristics: list[HeuristicRunner] = []
        self._ring = 0
        self._is_fit = self._is_registered = False
        self._error: WarningFields | None = None
        self._file_error = self._summary = ""

    @property
    def has_pending_io(self) -> bool:
        """Whether a write may still reach the disk although `run` has returned."""
        return self._closing is not None and not self._closing.done()

    def run(self, should_stop: Callable[[], bool]) -> None:
        """Vote until told to stop, or until the disk is disabled or replaced. Raises CorosyncError if corosync exits."""
        try:
            while not should_stop() and self._reload_settings():
                self._corosync.dispatch()
                if self._ring:
                    self._step()
                self._wait_for_event()
            own = self._election.own
            if should_stop() and own.claim is Claim.LEASE and len(own.members) == 1:
                return  # the last node keeps its votes until they time out, so that it survives a restart
            if self._is_registered:
                self._corosync.unregister_device()
            self._release_claim()
        except CorosyncError:
            with suppress(CorosyncError):
                self._corosync.unregister_device()
            self._release_claim()
            raise
        finally:
            for runner in self._heuristics:
                runner.stop()
            self._closing = self._disk_thread.submit(self._exchange.close)
            wait([self._closing], RELEASE_TIMEOUT_S)
            self._corosync.close()

    def _reload_settings(self) -> bool:
        """Apply the current settings. Return False if they no longer describe this disk."""
        path, old = self._run_dir / SETTINGS_FILE, self._settings
        new = read_run_file(path, Settings) or old
        if not path.exists() or new.disk.fixed_settings != old.disk.fixed_settings:
            return False
        self._settings, self._election.disk = new, new.disk
        if tuple(runner.heuristic for runner in self._heuristics) != new.disk.heuristics:
            for runner in self._heuristics:
                runner.stop()
            self._heuristics = [HeuristicRunner(heuristic) for heuristic in new.disk.heuristics]
        for runner in self._heuristics:
            runner.start()
        return True

    def _handle_ring(self, ring: int) -> None:
        if not self._ring:
            self._resume_previous_process(ring)
        self._ring = ring
        self._election.set_members(self._corosync.members, read_boottime_ms())

    def _resume_previous_process(self, ring: int) -> None:
        """Take over the lease of a qdiskd that has just exited, if nothing has changed since."""
        state = read_run_file(self._run_dir / STATE_FILE, State)
        if state is None or (state.ring, state.election.disk) != (ring, self._settings.disk):
            return
        if read_boottime_ms() < state.election.valid_until_ms:
            self._election, self._is_fit = state.election, state.is_fit
            self._election.finish_cycle(None, read_boottime_ms())

    def _step(self) -> None:
        election, disk, count = self._election, self._settings.disk, self._corosync.read_vote_count()
        if count.device_votes_max and not self._is_registered:  # corosync has loaded the disk's configuration
            self._is_registered = self._corosync.register_device()
        passing = tuple(runner.is_passing for runner in self._heuristics)
        has_score = compute_score(disk, passing) >= disk.min_score
        self._is_fit = has_score or (self._is_fit and None in passing)
        would_be_quorate = count.total_votes - count.device_votes + count.device_votes_max >= count.quorum
        has_daemon = Path(f"/proc/{self._settings.daemon_pid}").exists()
        election.set_conditions(
            is_eligible=self._is_registered and self._is_fit and would_be_quorate,
            weight=1 + self._settings.services if has_daemon else 0,
            voters=self._corosync.list_disk_voters(),
        )
        self._collect_cycle()
        vote = election.decide_vote(read_boottime_ms())
        if vote is not None and self._is_registered:
            self._corosync.poll_device(casts_votes=vote)
        block = election.begin_cycle(read_boottime_ms())
        state = self._save_state(passing)  # first, so that no successor resumes a claim that was withdrawn
        if block is not None:
            logger.debug("writing %s", block)
            self._cycle = self._disk_thread.submit(self._exchange.exchange_blocks, block)
            self._cycle.add_done_callback(lambda _: os.write(self._wakeup[1], b"."))
        self._report_state(state)

    def _collect_cycle(self) -> None:
        if self._cycle is None or not self._cycle.done():
            return
        try:
            blocks, self._error = self._cycle.result(), None
        except DiskError as error:
            blocks, self._error = None, WarningFields(error.problem, error.remedy)
        self._cycle = None
        self._election.finish_cycle(blocks, read_boottime_ms())

    def _wait_for_event(self) -> None:
        wait_ms = min(1000, self._settings.disk.vote_timeout_ms // POLLS_PER_VOTE_TIMEOUT)
        if self._ring and self._cycle is None:
            wait_ms = min(wait_ms, max(0, self._election.next_cycle_ms - read_boottime_ms()))
        ready, _, _ = select.select((self._corosync.descriptor(), self._wakeup[0]), (), (), wait_ms / 1000)
        if self._wakeup[0] in ready:
            os.read(self._wakeup[0], 4096)

    def _release_claim(self) -> None:
        """Tell the other nodes that they need not wait for this node's lease to expire."""
        remove_file(self._run_dir / STATE_FILE)
        self._election.withdraw(read_boottime_ms())
        self._disk_thread.submit(self._exchange.exchange_blocks, self._election.own)

    def _save_state(self, passing: tuple[bool | None, ...]) -> State:
        found = self._exchange.found
        state = State(
            updated_ms=read_boottime_ms(),
            ring=self._ring,
            election=self._election,
            path=found.path if found else "",
            identity=f"{found.header.label}@{found.header.host}:{found.header.created_s}" if found else "",
            error=self._error.text if self._error else "",
            error_fields=self._error,
            passing=passing,
            is_fit=self._is_fit,
        )
        try:
            replace_file(self._run_dir / STATE_FILE, json.encode(state))
        except OSError:
            remove_file(self._run_dir / STATE_FILE)
        return state

    def _report_state(self, state: State) -> None:
        disk = self._settings.disk
        summary = build_storage_item(disk, state).summary
        if summary != self._summary:
            self._summary = summary
            logger.info("%s", summary)
        if disk.status_file and (self._file_write is None or self._file_write.done()):
            text = render_status_file(state)
            self._file_write = self._file_thread.submit(self._write_status_file, disk.status_file, text)

    def _write_status_file(self, path: str, text: str) -> None:
        try:
            if path == "-":
                sys.stdout.write(text)
                sys.stdout.flush()
            elif Path(path).is_file() or not Path(path).exists():  # never replace a device such as /dev/null
                replace_file(Path(path), text.encode(), mode=0o644)
        except OSError as error:
            if str(error.strerror) != self._file_error:
                self._file_error = str(error.strerror)
                logger.warning("cannot write status_file %s: %s", path, error.strerror)
