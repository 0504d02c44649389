"""Relays one standfast command to a node's management agent, as ssh would, for `standfast cluster` and `node`.

`pair NODE` reads a pairing code from standard input. `run NODE ARGUMENT...` forwards the standard streams and the
exit status.
"""

import asyncio
import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from msgspec import json

from standfast.console.certificate import make_certificate
from standfast.console.nodes.connection import AgentAddress, ClientIdentity, connect
from standfast.console.nodes.pairing import PairedNode, pair
from standfast.decoding import UnreadableError
from standfast.errors import StandfastError
from standfast.linux.file_replacement import replace_file_durably
from standfast.linux.files import read_typed_json
from standfast.wire.management import ricci
from standfast.wire.paths import PREFIX_VARIABLE, paths_under
from standfast.wire.steps.node_steps import CONNECTION_FAILED, PEERS_DIRECTORY

RECORD_BYTES_MAX = 4096
SILENCE_S_MAX = 3600.0


def main(action: str, node: str, *arguments: str) -> int:
    """Pair with a node or run a command on it, and return the exit status."""
    directory = Path(paths_under(os.environ.get(PREFIX_VARIABLE, "")).state_dir, PEERS_DIRECTORY)
    record, hostname = directory / f"{node.lower()}.json", os.uname().nodename
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        make_certificate(directory / "client.pem", hostname)
        identity = ClientIdentity(directory / "client.pem", hostname)
        stdin = sys.stdin.buffer.read().decode()
        if action == "run":
            return asyncio.run(_run_command(identity, read_pairing(record), arguments, stdin))
        asyncio.run(_pair_once(identity, node, record, stdin))
    except StandfastError as error:
        print(error, file=sys.stderr)
    except (OSError, ValueError, UnreadableError) as error:
        print(f"{directory}: {error}; run as root, or remove the directory and pair again", file=sys.stderr)
    else:
        return 0
    return CONNECTION_FAILED


def read_pairing(path: Path) -> PairedNode:
    """Read the record of a paired node. Raises OSError, UnreadableError."""
    return read_typed_json(path, PairedNode, RECORD_BYTES_MAX)


async def _pair_once(identity: ClientIdentity, node: str, record: Path, code: str) -> None:
    """Pair unless already paired, so that a command can be repeated although its code is used up."""
    with suppress(OSError, UnreadableError, StandfastError):
        known = read_pairing(record)
        connection = await connect(identity, known.address, known.fingerprint)
        await connection.close()
        if connection.greeting.paired:
            return
    replace_file_durably(record, json.encode(await pair(identity, AgentAddress(node, ricci.PORT), code)))


async def _run_command(
    identity: ClientIdentity, node: PairedNode, arguments: Sequence[str], stdin: str
) -> int:
    call = ricci.RunCommand(
        arguments=("standfast", *arguments),
        stdin=stdin,
        user=os.environ.get("SUDO_USER", "root"),
        host=identity.name,
        rights=frozenset(ricci.Right),
    )
    connection = await connect(identity, node.address, node.fingerprint)
    status = CONNECTION_FAILED
    try:
        async for answer in connection.stream_responses(call, SILENCE_S_MAX):
            if isinstance(answer, ricci.Output):
                (sys.stderr if answer.is_error else sys.stdout).buffer.write(answer.text.encode())
            elif isinstance(answer, ricci.CommandExited):
                status = answer.status
    finally:
        await connection.close()
    return status


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
