"""Whatever others write, and however it was damaged, is read or refused: nothing else comes of it, and it has a limit."""

import ast
import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, Phase, given, seed, settings
from tests.fuzz.reader import Reader, outcome
from tests.fuzz.readers import READERS
from tests.fuzz.trial import run_trial

ROOT = Path(__file__).resolve().parents[2]
SOURCE = ROOT / "src/standfast"
PAGE = ROOT / "docs/dev/input-limits.md"
DECODERS = {"from_json", "from_msgpack", "fromstring", "loads", "read_typed_json"}
NOT_LISTED = {
    "linux/block_device.py": "the output of wipefs",
    "lab/cluster.py": "the output of clustat --json in a lab; the control socket has the same record",
    "boot/identity/identities.py": "a note of its own; a damaged one counts as missing",
    "boot/own_address.py": "a report of iproute2, by from_json alone",
    "boot/running_nodes.py": "a command's output, by from_json alone",
    "devtools/simulation/daemon_services.py": "a replica order that the simulated daemon has just encoded",
    "steps/postgresql/handover.py": "its own record, by read_typed_json alone",
    "steps/replacement_step.py": "the answer of the agent's own program, by from_json alone",
    "steps/postgresql/replication.py": "rows from psql, by from_json alone",
    "steps/postgresql/server.py": "a row from psql, by from_json alone",
    "steps/takeover_steps.py": "its own record of corosync's setup, by read_typed_json alone",
    "cli/events.py": "an event script's input, which the daemon writes",
    "this_machine/facts.py": "a report of iproute2, by from_json alone",
    "node/control/log_responder.py": "a Standfast program",
    "node/control/storage_inspector.py": "a Standfast program",
    "node/daemon/health/readiness_process.py": "a Standfast program",
    "this_machine/storage_inspection.py": "a question that the daemon has decoded and encoded again",
    "node/attributes/pacemaker_client.py": "the daemon's answer, in a script that cannot import Standfast",
    "cli/doctor/readiness.py": "a Standfast program",
    "cli/subcommand_process.py": "a Standfast program",
    "conf/syntax/parse.py": "against_schema, whose file was read already",
    "conf/redact_output.py": "what others in the list have read",
    "console/config/activations.py": "a command's output, by from_json alone",
    "console/config/configurations.py": "a command's output, by from_json alone",
    "console/config/node_checks.py": "a command's output, by from_json alone",
    "console/host_socket.py": "root or the console's own user, by from_json alone",
    "console/service_setup.py": "a command's output, by from_json alone",
    "console/pages/download_pages.py": "commands' outputs, by from_json alone",
    "console/pages/editor/editing.py": "agent metadata that the console has just encoded, by from_json alone",
    "console/pages/node_queries.py": "commands' outputs, by from_json alone",
    "console/pages/actions/consequences.py": "commands' outputs, by from_json alone",
    "console/store/records.py": "the console's own database",
    "console/work/boot_servers.py": "a command's output, by from_json alone",
    "console/work/event_watch.py": "a command's output, by from_json alone",
    "console/work/fence_device_watch.py": "a command's output, by from_json alone",
    "console/work/service_batches.py": "a command's output, by from_json alone",
    "console/work/tasks.py": "the console's own database",
    "lab/console.py": "programs of ours",
    "devtools/emulated/boot_site.py": "commands of ours",
    "devtools/emulated/diskless_lab.py": "the lab's own files and commands",
    "devtools/emulated/hardware.py": "a file of the same lab",
    "devtools/emulated/monitor.py": "QEMU, which the lab started",
    "devtools/demos/demo_output.py": "a command of ours",
    "linux/files.py": "what the others in the list read with",
    "ricci/old/log_module.py": "a report of journalctl, by from_json alone",
    "ricci/old/machine.py": "commands of ours",
    "replay/password_masks.py": "lines of a record that was read before",
}
"""Modules that decode what has no place in the list, and why.

Agents are left out: they read reports of programs and notes of their own, by from_json alone, and may fail.
"""
KERNELS = {
    "node/startstop/unit_handover.py:is_in_unit",
    "node/daemon/health/link_and_mount_watch.py:_list_ipv6_interfaces",
    "node/files/boot_and_epoch.py:read_boot_id",
    "node/agents/memory_privilege.py:_oom_score",
    "node/services/address_conflicts.py:_read_arp_table",
    "node/services/address_lifetimes.py:_promote_secondaries",
}
"""Functions of the daemon that read files of the kernel as a whole."""

names = pytest.mark.parametrize("reader", READERS, ids=lambda reader: reader.name)


FOUND = {
    "the `clustat` response, live or cached": (
        b'{"v":1,"answer":{"type":"status","cluster":"c","cluster_id":1,"config_version":1,"view_id":1,"quorate":true,'
        b'"synced":true,"local":1,"nodes":[],"services":[],"unknown":"\xff"}}\n'
    ),
    "the identity of a directory's copy": b'{"cluster":"c","node":"n","path":"/p","synced_s":%d}' % 2**62,
    "a message between copiers": b"\x82\xa4type\xa3End\xa1x" + b"\x91" * 500_000 + b"\xc0",
    "the log of a copier's pass": b"//1_" * 100_000,
    "cluster.conf": b"<!--" * 75_000,
    "the text of an OCF agent": b"attrd_updater " * 20_000,
    "a running agent's state file": b"9" * 5000 + b" 1",
    "connectivity on the local engine": b"\x00\x00\x00\x1d\x83\xa4type\xa5Parts\xa5hosts\x90\xa7members\x91\x90",
}
"""What once ended a reader, or kept it busy for ever."""


@pytest.mark.parametrize("name", FOUND)
def test_regression_input_is_read_or_refused(name: str, tmp_path: Path) -> None:
    (reader,) = (reader for reader in READERS if reader.name == name)
    outcome(reader, FOUND[name], tmp_path)


@names
def test_damaged_input_is_read_or_refused(reader: Reader) -> None:
    run_trial(reader, number=1, inputs=50)


@pytest.mark.parametrize(
    "reader", [reader for reader in READERS if not reader.is_cut_before], ids=lambda reader: reader.name
)
def test_nothing_longer_than_the_limit_is_read(reader: Reader, tmp_path: Path) -> None:
    differ = []

    @seed(1)
    @settings(
        max_examples=5,
        database=None,
        deadline=None,
        phases=(Phase.generate,),
        suppress_health_check=list(HealthCheck),
    )
    @given(reader.sound)
    def compare(data: bytes) -> None:
        if not any(differ):  # some limits are hundreds of megabytes
            padded = data.rstrip(b"\n") + b" " * reader.bytes_max + b"\n"
            differ.append(outcome(reader, data, tmp_path) != outcome(reader, padded, tmp_path))

    compare()
    assert any(differ)


def functions_that_call(wanted: set[str], path: Path) -> Iterator[str]:
    """The functions of a module that call one of these, as PATH:CLASS.FUNCTION."""

    def look(node: ast.AST, inside: tuple[str, ...]) -> Iterator[str]:
        for child in ast.iter_child_nodes(node):
            if isinstance(child, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
                yield from look(child, (*inside, child.name))
                continue
            if isinstance(child, ast.Call):
                called = (
                    child.func.id if isinstance(child.func, ast.Name) else getattr(child.func, "attr", "")
                )
                if called in wanted:
                    yield f"{path.relative_to(SOURCE)}:{'.'.join(inside)}"
            yield from look(child, inside)

    source = path.read_text(encoding="utf-8")
    return look(ast.parse(source), ()) if any(f"{name}(" in source for name in wanted) else iter(())


def functions_below(folder: str, wanted: set[str]) -> set[str]:
    """The functions of all modules below a folder that call one of these."""
    modules = (path for path in (SOURCE / folder).rglob("*.py") if "tests" not in path.parts)
    return {name for path in modules for name in functions_that_call(wanted, path)}


def test_every_reader_is_listed() -> None:
    found = functions_below("", DECODERS)
    listed = {name for reader in READERS for name in reader.covers}
    modules = {name.partition(":")[0] for name in found - listed}
    assert {name for name in modules if not name.startswith("agents/")} == set(NOT_LISTED)
    assert listed <= found


def test_daemon_reads_files_with_a_limit() -> None:
    assert functions_below("node", {"read_bytes", "read_text"}) == KERNELS


def size(count: int) -> str:
    """A number of bytes for people."""
    for unit, name in ((1024**2, "MiB"), (1024, "KiB")):
        if count >= unit and count % unit == 0:
            return f"{count // unit} {name}"
    return f"{count} bytes"


def table() -> str:
    """The table of docs/dev/input-limits.md."""
    head = ("| what is read | who writes it | longest | deepest | longest wait |", "|---|---|---|---|---|")
    rows = (f"| {r.name} | {r.writer} | {size(r.bytes_max)} | {r.depth} | {r.time} |" for r in READERS)
    return "\n".join((*head, *rows)) + "\n"


def test_page_has_the_limits_of_every_reader() -> None:
    page = PAGE.read_text(encoding="utf-8")
    begin, end = page.index("| what is read"), page.rindex("|\n") + 2
    renewed = page[:begin] + table() + page[end:]
    if os.environ.get("REWRITE") == "1":
        PAGE.write_text(renewed, encoding="utf-8")
    assert renewed == page or os.environ.get("REWRITE") == "1"
