"""A scorecard cluster for planned operations. It also observes a guest, and each server of Galera."""

import subprocess
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import combinations, pairwise, product
from pathlib import Path

from tests.corosync.booted import BootedMachine
from tests.processes.agents import small_guest
from tests.scorecard.lab import Lab, open_lab, run_in_parallel
from tests.scorecard.outside import PAUSE_S, Client, run_client
from tests.scorecard.planned_workloads import GALERA, GUEST, Subject
from tests.scorecard.protocols import read_in_mariadb
from tests.scorecard.standfast_manager import Standfast
from tests.scorecard.workloads import ANSWER_S_MAX
from tests.support.waiting import eventually

_GUEST_NAME = "guest1"


class GuestClient(Client):
    """Reads the numbers that the guest prints. A reboot or a long silence counts as a failed request."""

    def __init__(self, directory: Path) -> None:
        super().__init__(GUEST.workload)
        self._directory = directory

    def send_requests(self, stop: threading.Event) -> None:
        """Raises AssertionError if the guest skips or repeats a number, as it does when it runs twice."""
        counted: list[int] = []
        while not stop.wait(2 * PAUSE_S):
            before, counted = counted, small_guest.boots(self._directory, _GUEST_NAME)
            if len(counted) != len(before) or (
                counted == before and time.monotonic() - max(self.served_s, default=0) > ANSWER_S_MAX
            ):
                self.failed_s = time.monotonic()
            elif counted != before:
                self.served_s.append(time.monotonic())


@contextmanager
def open_planned_lab(count: int, subjects: Sequence[Subject]) -> Iterator[Lab]:
    """Yield a cluster whose services have been created, and may still be starting."""
    servers = [subject.workload for subject in subjects if subject is not GUEST]
    with open_lab(Standfast(), count, servers) as lab, ExitStack() as stack:
        lab.manager.create_services(lab)
        if GUEST in subjects:
            stack.enter_context(_run_guest(lab))
        for node in lab.nodes if GALERA in subjects else ():
            member = GALERA.workload._replace(address=node.address, request=read_in_mariadb)
            lab.clients[member] = stack.enter_context(run_client(node.switch, member))
        yield lab


def locate_subject(lab: Lab, subject: Subject) -> list[BootedMachine]:
    """Return the nodes that run the guest, or have the workload's virtual IP."""
    if subject is GUEST:
        return [node for node in lab.nodes if node.seen(f"/run/libvirt/qemu/{_GUEST_NAME}.pid").exists()]
    return lab.locate_services()[subject.workload]


def find_owner(lab: Lab, subject: Subject) -> BootedMachine:
    return eventually(lambda: locate_subject(lab, subject), what=f"a start of {subject.workload.name}")[0]


def count_starts(lab: Lab, subject: Subject) -> list[int]:
    """Return the number of starts of each copy, or of the only instance."""
    if subject is GUEST:
        return [len(small_guest.boots(lab.directory, _GUEST_NAME))]
    starts = lab.count_starts(subject.workload)
    return starts if subject.is_clone else [sum(starts)]


def measure_galera_minority_s(lab: Lab, since_s: float) -> float:
    """Return the longest time for which two of Galera's three servers did not answer."""
    gaps = [
        list(pairwise((since_s, *(at_s for at_s in client.served_s if at_s > since_s), time.monotonic())))
        for workload, client in lab.clients.items()
        if workload.request is read_in_mariadb
    ]
    return max(
        min(first[1], second[1]) - max(first[0], second[0])
        for servers in combinations(gaps, 2)
        for first, second in product(*servers)
    )


@contextmanager
def _run_guest(lab: Lab) -> Iterator[None]:
    small_guest.define(lab.directory, _GUEST_NAME)
    subprocess.run(("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", lab.directory / "key"), check=True)
    run_in_parallel(lambda node: lab.run_script(node, GUEST.workload.prepare), lab.nodes)
    lab.run_script(lab.owner, GUEST.workload.recipe)
    client = lab.clients[GUEST.workload] = GuestClient(lab.directory)
    stop = threading.Event()
    with ThreadPoolExecutor(1) as thread:
        reading = thread.submit(client.send_requests, stop)
        try:
            yield
        finally:
            stop.set()
            reading.result()
