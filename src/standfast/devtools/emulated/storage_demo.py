"""The shared storage demonstration: two nodes append to one GFS2 file, and one of them loses power."""

import re
import time
from contextlib import suppress
from pathlib import Path

from standfast.devtools.demos.demo_output import Narrator, list_fenced_nodes, parse_history, wait_until
from standfast.devtools.demos.saved_logs import save_logs_on_failure
from standfast.devtools.emulated.boot_site import CONF
from standfast.devtools.emulated.storage_lab import DISK, TIMEOUT_S, Machine, StorageLab, create_storage_lab
from standfast.errors import StandfastError

_DEVICE = DISK.format(0)
_MOUNTPOINT = "/srv/shared"
_FILE = f"{_MOUNTPOINT}/records"
_RECORDS_PER_STEP = 50
_JOURNAL_S_MAX = 60.0
_PROGRAM = "/usr/local/bin/append-records"
_WRITER = """\
#!/usr/bin/python3
import fcntl, itertools, os, sys, time
with open(sys.argv[1], "a") as file, open("/dev/console", "w") as console:
    for number in itertools.count(1):
        record = f"{os.uname().nodename} record {number}"
        fcntl.flock(file, fcntl.LOCK_EX)
        print(record, file=file, flush=True)
        os.fsync(file)
        print(f"acknowledged: {record}.", file=console, flush=True)
        fcntl.flock(file, fcntl.LOCK_UN)
        time.sleep(0.05)
"""
_ACKNOWLEDGED = re.compile(r"acknowledged: (\w+ record \d+)\.")


def run_storage_demo(narrator: Narrator, directory: Path) -> None:
    """Run the shared storage demonstration in a new lab in `directory`. Raises StandfastError or OSError."""
    narrator.print_heading("Boot two emulated machines that share an empty disk")
    with create_storage_lab(directory, progress=narrator.progress, guard=save_logs_on_failure) as lab:
        demo = _StorageDemo(narrator, lab)
        try:
            demo.create_file_system()
            demo.start_writers()
            demo.cut_power()
            demo.verify_records()
            demo.check_file_system()
        except StandfastError:
            _fetch_journals(lab)
            raise


def _fetch_journals(lab: StorageLab) -> None:
    """Add the journal of each machine that still responds to the lab's logs."""
    for machine in lab.machines:
        with suppress(StandfastError, OSError):
            journal = machine.shell(
                "journalctl --lines=5000 --output=short-precise", timeout_s=_JOURNAL_S_MAX
            )
            Path(lab.rack.directory, f"{machine.name}.journal.log").write_text(journal)


class _StorageDemo:
    def __init__(self, narrator: Narrator, lab: StorageLab) -> None:
        self._narrator = narrator
        self._lab = lab
        self._survivor, self._victim = lab.machines

    def create_file_system(self) -> None:
        self._narrator.print_heading("Start a cluster with power fencing")
        self._show(self._survivor, "cat", CONF)
        self._show_on_both("standfast", "node", "start")
        self._show(self._survivor, "clustat")
        self._narrator.print_heading("Create a GFS2 file system and mount it on both nodes")
        self._show(self._survivor, "standfast", "storage", "create", "--yes", "shared", _DEVICE, _MOUNTPOINT)
        self._show(self._victim, "standfast", "storage", "status")

    def start_writers(self) -> None:
        self._narrator.print_heading("Append records to one file from both nodes")
        self._narrator.print_note(
            "After each fsync, a node acknowledges the record on its serial console, which the host logs."
        )
        for machine in self._lab.machines:
            machine.write_file(_PROGRAM, _WRITER, 0o755)
        self._show_on_both("systemd-run", "--unit=writer", _PROGRAM, _FILE)
        for machine in self._lab.machines:
            self._wait_for_more_records(machine, _RECORDS_PER_STEP)
        self._show(self._survivor, "tail", "-n", "6", _FILE)

    def cut_power(self) -> None:
        survivor, victim = self._survivor, self._victim
        self._narrator.print_heading(f"Cut the power of {victim.name} while both nodes are writing")
        self._lab.switch_off(victim.name)
        began = time.monotonic()
        self._narrator.progress(
            f"GFS2 blocks until {survivor.name} has fenced {victim.name} and replayed its journal"
        )
        survivor.wait_until("dmesg | grep -q 'Replaying journal'")
        self._wait_for_more_records(survivor, 1)
        self._narrator.print_note(
            f"{survivor.name} is writing again {time.monotonic() - began:.0f} s after the power loss."
        )
        self._show(survivor, "journalctl", "--dmesg", "--output=cat", "--grep=gfs2.*Replay")
        self._wait_for_more_records(survivor, _RECORDS_PER_STEP)
        self._show(survivor, "tail", "-n", "3", _FILE)
        self._show(survivor, "systemctl", "stop", "writer")

    def verify_records(self) -> None:
        victim = self._victim
        self._narrator.print_heading(f"Power on {victim.name}, rejoin it, and verify the records")
        self._lab.switch_on(victim.name)
        victim.wait_for_boot()
        self._show(victim, "standfast", "node", "start")
        victim.wait_until(f"mountpoint {_MOUNTPOINT}")
        self._show(self._survivor, "standfast", "fence", "history")
        fenced = list_fenced_nodes(parse_history(self._survivor.shell("standfast report --events --json")))
        boots = self._lab.list_power_events().count(f"powering on {victim.name}")
        if (fenced, boots) != ([victim.name], 2):
            text = f"expected one fencing of {victim.name}, but it booted {boots} times and the history has {fenced}"
            raise StandfastError(text, code="demo-failed")
        self._narrator.print_note(f"Verified: {victim.name} was fenced once, for both the cluster and DLM.")
        self._show(victim, "wc", "-l", _FILE)
        acknowledged = self._list_acknowledged(self._survivor) | self._list_acknowledged(victim)
        for machine in self._lab.machines:
            if missing := acknowledged - set(machine.shell(f"cat {_FILE}").splitlines()):
                text = f'{machine.name}: {len(missing)} acknowledged records are missing, including "{min(missing)}"'
                raise StandfastError(text, code="demo-failed")
        self._narrator.print_note(f"Verified: both nodes read all {len(acknowledged)} acknowledged records.")

    def check_file_system(self) -> None:
        self._narrator.print_heading("Stop the cluster, which unmounts the file system, and check it")
        for machine in (self._victim, self._survivor):
            self._show(machine, "standfast", "node", "stop")
            machine.shell(f"! mountpoint {_MOUNTPOINT}")
        self._show(self._survivor, "fsck.gfs2", "-n", _DEVICE)
        self._narrator.print_note("Verified: fsck.gfs2 found no errors.")

    def _list_acknowledged(self, machine: Machine) -> set[str]:
        return set(_ACKNOWLEDGED.findall(self._lab.read_console_output(machine.name)))

    def _wait_for_more_records(self, machine: Machine, count: int) -> None:
        goal = len(self._list_acknowledged(machine)) + count
        what = f"{machine.name} has acknowledged {goal} records"
        wait_until(
            what, lambda: len(self._list_acknowledged(machine)) >= goal, timeout_s=TIMEOUT_S, pause_s=0.2
        )

    def _show(self, machine: Machine, *words: str) -> None:
        self._narrator.run(machine, *words, limit_s=TIMEOUT_S)

    def _show_on_both(self, *words: str) -> None:
        self._narrator.run_on_all(self._lab.machines, *words, limit_s=TIMEOUT_S)
