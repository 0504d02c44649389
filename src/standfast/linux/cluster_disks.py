"""Checks a disk on all nodes through their daemons, for commands that are about to format it or rely on it."""

import os
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import Future
from hashlib import sha256
from threading import Thread

from msgspec.structs import replace

from standfast.linux.block_device import DirectDisk, DiskError
from standfast.wire.control.objections import CALL_S_MAX
from standfast.wire.control.protocol import Answer, Failure
from standfast.wire.storage_inspection import (
    GROWTH_CALL_S_MAX,
    SAMPLE_BYTES,
    DiskFacts,
    GrowStorage,
    InspectStorage,
    StorageFacts,
    StorageQuestion,
)

_COMPARED = {"size": "size", "sector_size": "sector size", "contents": "content", "identity": "serial number"}


class ClusterDisks:
    """Asks a set of nodes concurrently. `ask` is a bound `send_daemon_request`. Every refusal is a DiskError."""

    def __init__(self, ask: Callable[..., Answer], nodes: Iterable[str]) -> None:
        self._ask = ask
        self.nodes = tuple(nodes)

    def inspect(self, question: StorageQuestion, *nodes: str) -> dict[str, StorageFacts]:
        """Return the answers of the given nodes or of all, unless one reports a problem."""
        pending: dict[str, Future[StorageFacts]] = {node: Future() for node in nodes or self.nodes}
        for node, future in pending.items():  # daemon threads, so that Ctrl-C does not wait for a hung disk
            Thread(
                target=self._ask_node, args=(replace(question, nodename=node), future), daemon=True
            ).start()
        answers = {node: future.result() for node, future in pending.items()}
        raise_node_problems({node: facts.problems for node, facts in answers.items()})
        return answers

    def require_same_disk(self, question: InspectStorage) -> DiskFacts:
        """Return the disk if it is writable and looks the same on all nodes. This cannot tell blank disks apart."""
        disks = {node: facts.disk for node, facts in self.inspect(question).items() if facts.disk}
        first, reference = next(iter(disks.items()))
        problems = defaultdict(list)
        for node, disk in disks.items():
            differing = [
                word
                for field, word in _COMPARED.items()
                if getattr(disk, field) != getattr(reference, field)
                and (field != "identity" or (disk.identity and reference.identity))
            ]
            if differing or disk.sample != reference.sample:
                problems[node].append(
                    f"{disk.path} is not the same disk as on {first}: its {(*differing, 'content')[0]} differs; "
                    "attach one disk to all nodes, and use its name in /dev/disk/by-id"
                )
            elif disk.read_only:
                problems[node].append(f"disk {disk.path} is read-only; give this node write access to it")
        raise_node_problems(problems)
        return reference

    def prove_disk_is_shared(self, device: str) -> None:
        """Write a random sector, have all nodes read it, and restore it. Only for a disk that is about to be formatted.

        The sector is in the middle of the disk, so the disk still counts as empty if this process is killed.
        """
        marker = os.urandom(SAMPLE_BYTES)
        try:
            with DirectDisk(device, writable=True) as disk:
                sector = disk.device.sector_size
                offset = disk.device.size // 2 // sector * sector
                original = disk.read(offset, sector)
                try:
                    disk.write(offset, marker)
                    answers = self.inspect(InspectStorage(device=device, sample_offset=offset))
                finally:
                    disk.write(offset, original)
        except OSError as error:
            raise DiskError(
                f"cannot access disk {device}: {error.strerror}", code="disk-unreadable"
            ) from None
        problem = (
            f"{device} is not the same disk as on this node: a test write is not visible there; "
            "attach one disk to all nodes, with the hypervisor's cache disabled"
        )
        expected = sha256(marker).hexdigest()
        raise_node_problems(
            {
                node: [problem]
                for node, facts in answers.items()
                if not facts.disk or facts.disk.sample != expected
            }
        )

    def _ask_node(self, question: StorageQuestion, future: Future[StorageFacts]) -> None:
        timeout_s = GROWTH_CALL_S_MAX if isinstance(question, GrowStorage) else CALL_S_MAX
        try:
            answer = self._ask(question, timeout_s=timeout_s)
        except Exception as error:  # noqa: BLE001 - raised again in the calling thread
            future.set_exception(error)
            return
        text = answer.text if isinstance(answer, Failure) else "unexpected response from the daemon"
        future.set_result(answer if isinstance(answer, StorageFacts) else StorageFacts(problems=(text,)))


def raise_node_problems(problems: Mapping[str, Iterable[str]]) -> None:
    """Raise DiskError if any node has a problem. Nodes with the same problem share a line."""
    nodes = defaultdict(list)
    for node, texts in problems.items():
        for text in texts:
            nodes[text].append(node)
    if nodes:
        lines = "".join(f"\n  {', '.join(names)}: {text}" for text, names in nodes.items())
        raise DiskError(f"the storage check failed:{lines}", code="storage-check-failed")
