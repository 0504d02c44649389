"""standfast boot serve: admits new machines, and stores boot progress reports and the latest cluster.conf.

A unit runs it. Machines that are known boot without it.
"""

import signal
import threading
from collections.abc import Callable
from pathlib import Path

from standfast.boot.apply_settings import apply_site, refresh_served_files
from standfast.boot.cluster_conf_sync import follow_active_config
from standfast.boot.identity.admission import (
    CallerAddress,
    list_nodes_without_secret,
    register_machine_secret,
)
from standfast.boot.identity.identities import refresh_kept_files
from standfast.boot.mirror import pull_from_primary
from standfast.boot.server.http_service import RequestHandlers, listen
from standfast.boot.server_programs import PORT
from standfast.boot.settings_store import load_site, lock_directory
from standfast.boot.site.paths import BootPaths
from standfast.boot.stages import STAGES, record_stage
from standfast.command_line.declaration import Command, Invocation
from standfast.errors import RefusedError, StandfastError
from standfast.linux.programs import try_program

JOURNALS_SIZE_MAX = "2G"  # size limit of the nodes' journals
VACUUM_S = 3600.0
MIRROR_S = 60.0  # synchronization interval of a secondary server


def sync_mirror_once(paths: BootPaths, say: Callable[[str], None]) -> None:
    """On a secondary server, copy the primary and apply its settings. Raises StandfastError, OSError."""
    own = load_site(paths)
    if own.mirror_of:  # machines, overlays and cluster.conf change, too, and not only the settings
        apply_site(paths, pull_from_primary(paths, own.mirror_of, own.interface, own.address), say)


@Command("standfast boot serve")
def main(args: Invocation, paths: BootPaths) -> int:
    """Serve until a signal ends it."""
    Path(paths.state_dir).mkdir(mode=0o700, parents=True, exist_ok=True)
    turn = threading.Lock()  # serializes progress reports
    say = args.print_line

    def take_in(caller: CallerAddress, body: str) -> str:
        with lock_directory(paths.state_dir):
            site = load_site(paths)
            try:
                node = register_machine_secret(paths, site, caller, body)
            except StandfastError as refusal:
                say(f"refused {caller.address}: {refusal}")
                raise
            refresh_kept_files(paths, site, node.name)
            refresh_served_files(paths, site)
        note = ", without a secret" if node.name in list_nodes_without_secret(paths, site) else ""
        say(f"admitted the machine {caller.mac or caller.address} as {node.name}{note}")
        return "admitted"

    def note(caller: CallerAddress, words: dict[str, str]) -> None:
        with turn:
            node = load_site(paths).node(words.get("node", ""))
            if node is None or node.address != caller.address:
                raise RefusedError(
                    "the node name does not match the sender's address", code="boot-not-admitted"
                )
            stage = record_stage(paths, node.name, words)
        say(f"{node.name} {STAGES[stage.word]}{f': {stage.text}' if stage.text else ''}")

    def vacuum() -> None:
        words = (
            "journalctl",
            "--quiet",
            f"--directory={paths.journals}",
            f"--vacuum-size={JOURNALS_SIZE_MAX}",
        )
        while not ended.wait(VACUUM_S):
            try_program(words, timeout_s=None)

    def follow_first() -> None:
        while not ended.wait(MIRROR_S):
            try:
                sync_mirror_once(paths, say)
            except (StandfastError, OSError) as failure:
                say(f"cannot mirror the primary boot server: {failure}")

    service = listen((load_site(paths).address, PORT), RequestHandlers(take_in, note))
    ended = threading.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: ended.set())
    threading.Thread(target=service.serve_forever, daemon=True).start()
    threading.Thread(target=follow_active_config, args=(paths, say, ended), daemon=True).start()
    threading.Thread(target=follow_first, daemon=True).start()
    threading.Thread(target=vacuum, daemon=True).start()
    ended.wait()
    service.shutdown()
    return 0
