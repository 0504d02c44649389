"""An asynchronous client for the local daemon's control socket."""

import asyncio
from pathlib import Path

from standfast.decoding import UnreadableError
from standfast.errors import UnreachableError
from standfast.wire.control.protocol import LINE_BYTES_MAX, Answer, Call, Progress, decode_answer, encode_call


async def ask_daemon(path: Path, call: Call, within_s: float) -> Answer:
    """Return the daemon's answer. Raises OSError where no daemon runs; TimeoutError, UnreachableError."""
    async with asyncio.timeout(within_s):
        reader, writer = await asyncio.open_unix_connection(path, limit=LINE_BYTES_MAX)
        try:
            writer.write(encode_call(call))
            while True:
                line = await reader.readuntil(b"\n")
                answer = decode_answer(line)
                if not isinstance(answer, Progress):
                    return answer
        except (asyncio.IncompleteReadError, asyncio.LimitOverrunError, UnreadableError) as failure:
            text = f"{path}: the daemon gave no answer that can be read; its log says why"
            raise UnreachableError(text, code="daemon-died") from failure
        finally:
            writer.transport.abort()
