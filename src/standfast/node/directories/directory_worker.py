"""Carries out the orders and calls for one directory: it sends, receives, or leaves the copy alone."""

import asyncio
import os
import shutil
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from functools import partial
from itertools import islice
from pathlib import Path

from standfast.node.directories import set_aside
from standfast.node.directories.channel import Channel, Hello, Reply, Restore, Transfer
from standfast.node.directories.confinement import CopyError, flush_file_system
from standfast.node.directories.local_copy import FAILURES, LocalCopy, describe_failure, start_thread
from standfast.node.directories.receiver import Receiver
from standfast.node.directories.rsync import receive_files, send_files
from standfast.node.directories.sender import Sender
from standfast.node.directories.versions import Identity
from standfast.wire.directories import (
    IDENTITY_FILE,
    CopierAction,
    CopierAnswer,
    CopierCall,
    CopyPhase,
    CopyStatus,
    DirectoryOrder,
    locate_serving_file,
)

PROBE_S = 2.0
HUNG_S = 35.0  # a disk that is silent for this long has failed; a snapshot may freeze it for 30 s
RELOAD_S = 10.0  # how often a directory without an identity is inspected again
LAST_PASS_S_MAX = 60.0
RECORD_S_MAX = 10.0  # how long a stop waits for the cluster to store its result
SET_ASIDE_MAX = 50  # in the status; the others appear as these are handled
NAMES_MAX = 1000  # in an answer

_RESTORED = Path(f"{IDENTITY_FILE}.restore")


class DirectoryWorker:
    """Never receives while the local service may use the files, and never sends without the identity."""

    def __init__(
        self,
        prefix: str,
        blank: Identity,
        connect: Callable[[str], Awaitable[Channel]],
        publish: Callable[[], None],
    ) -> None:
        self._copy, self._connect, self._publish = LocalCopy(prefix, blank), connect, publish
        self._serving_file = Path(locate_serving_file(prefix, blank.path))
        self._order = DirectoryOrder(path=blank.path)
        self._phase = CopyPhase.SERVING if self._serving_file.exists() else CopyPhase.IDLE
        self._revision = self._stopped_ms = self._missing_since_s = 0
        self._problem = ""
        self._root: tuple[int, int] | None = None  # the device and inode that were loaded
        self._is_loaded = False
        self._sender: Sender | None = None
        self._role: asyncio.Task[None] | None = None  # sends or receives
        self._role_term = ("", 0)
        self._changed = asyncio.Event()
        self._switching, self._calling, self._restoring = asyncio.Lock(), asyncio.Lock(), asyncio.Lock()
        self._tasks = asyncio.TaskGroup()

    def build_status(self) -> CopyStatus | None:
        """Return the status, or None until the copy has been read."""
        copy, sender = self._copy, self._sender
        if not self._is_loaded:
            return None
        problem = self._problem or (sender.problem if sender else "")
        if not problem and sender and (locked := sender.find_locked_database()):
            problem = f"the database {locked} is locked all the time; use its WAL mode"
        if not problem and sender and copy.tracker.lacks_watches:
            problem = "it has more directories than inotify may watch; raise fs.inotify.max_user_watches"
        return CopyStatus(
            path=copy.blank.path,
            revision=self._revision,
            phase=self._phase,
            is_intact=self._is_intact(),
            size=copy.size,
            newest=copy.identity.newest if copy.identity else (0, 0),
            term=sender.term if sender else 0,
            links=sender.list_links() if sender else (),
            changed_ms=sender.changed_ms if sender else 0,
            stopped_ms=self._stopped_ms,
            problem=problem,
            set_aside=copy.set_aside[:SET_ASIDE_MAX],
            missing_since_s=self._missing_since_s,
        )

    def set_order(self, order: DirectoryOrder) -> None:
        """Follow a new order."""
        self._order = order
        self._wake_waiters()

    async def run(self) -> None:
        """Watch the copy and follow the orders, until cancelled."""
        async with self._tasks:
            self._tasks.create_task(self._watch_disk())
            while True:
                changed = self._changed
                async with self._switching:
                    await self._follow_order()
                await changed.wait()

    async def accept(self, channel: Channel, hello: Hello) -> None:
        """Receive from a node if it is the source. Its order may precede this node's, so a mismatch gets a moment."""
        term = (hello.node, hello.term)

        def may_receive() -> bool:
            is_idle = self._phase in (CopyPhase.IDLE, CopyPhase.STOPPED) and not self._serving_file.exists()
            return is_idle and self._is_loaded and (self._order.source, self._order.term) == term

        await self._wait_until(may_receive, PROBE_S)
        async with self._switching:
            if not may_receive() or self._problem:
                await channel.send(
                    Reply(error=self._problem or f"it does not take {hello.node} for the source")
                )
                return
            await self._end_role()
            self._role_term = term
            self._role = role = self._tasks.create_task(self._receive(Receiver(self._copy, channel, hello)))
        await asyncio.wait([role])

    async def answer(self, call: CopierCall) -> CopierAnswer:
        """Carry out a call of the agent or of a command. Raises FAILURES."""
        if call.action in (CopierAction.START, CopierAction.STOP):
            async with self._calling:
                return await (self._start if call.action is CopierAction.START else self._stop)(call.limit_s)
        copy = self._copy
        if all(batch.id != call.set_aside for batch in copy.set_aside):
            raise CopyError(f"nothing is set aside as {call.set_aside}; see: standfast directory set-aside")
        top, answer = copy.shelf / call.set_aside, CopierAnswer()
        if call.action is CopierAction.LIST:
            paths = await start_thread(
                lambda: list(islice(set_aside.iter_files(top), NAMES_MAX)), self._publish
            )
            return CopierAnswer(
                names=tuple(sorted(path.decode(errors="backslashreplace") for path, _ in paths))
            )
        if call.action is CopierAction.RESTORE:
            answer = await self._send_set_aside(top)
        if not answer.error:
            await start_thread(partial(shutil.rmtree, top), self._publish)
            copy.set_aside = tuple(batch for batch in copy.set_aside if batch.id != call.set_aside)
            self._notify()
        return answer

    async def accept_restore(self, channel: Channel, offer: Restore) -> None:
        """Add another node's files to the owner's directory, without replacing any. Raises FAILURES."""
        copy = self._copy

        def prepare() -> None:
            shutil.rmtree(_RESTORED, ignore_errors=True)
            _RESTORED.mkdir(0o700)

        def finish(error: str) -> CopierAnswer:
            names = [] if error else set_aside.restore_files(_RESTORED / "files", offer.id)
            shutil.rmtree(_RESTORED)
            flush_file_system()
            shown = (os.fsencode(name).decode(errors="backslashreplace") for name in names[:NAMES_MAX])
            return CopierAnswer(error=error, names=tuple(shown))

        if self._sender is None or "/" in offer.id:
            await channel.send(Reply(error=f"{copy.blank.node} is not the source; see: standfast status"))
            return
        async with self._restoring:
            await copy.run(prepare)
            await channel.send(Reply())
            error = await receive_files(
                channel, copy.run, await channel.expect(Transfer), (), f"{_RESTORED}/files/"
            )
            await channel.send(await copy.run(partial(finish, error)))

    async def _send_set_aside(self, top: Path) -> CopierAnswer:
        if not self._order.source:
            raise CopyError("no node has the newest data now; start the service first")
        with closing(await self._connect(self._order.source)) as channel:
            await channel.send(Restore(path=self._copy.blank.path, id=top.name))
            if error := (await channel.expect(Reply)).error:
                raise CopyError(error)
            await send_files(channel, asyncio.to_thread, ("-r",), f"{top}/", ("--exclude-from", ()))
            return await channel.expect(CopierAnswer)

    async def _start(self, limit_s: float) -> CopierAnswer:
        """Stop receiving, claim the directory, and become its source."""
        copy = self._copy
        if not await self._wait_until(lambda: self._is_loaded, limit_s):
            raise CopyError("its files have not all been listed yet")
        if self._phase is CopyPhase.SERVING and self._serving_file.exists():
            return CopierAnswer()
        try:
            async with self._switching:
                if self._sender is None:
                    await self._end_role()
                await self._check_disk(must_reload=copy.identity is None)
                if self._problem:
                    raise CopyError(self._problem)
                if self._is_intact() and copy.identity and not copy.identity.run:
                    await copy.run(lambda: copy.check_standby_files(copy.tracker.take_changes(flush=True)[0]))
                was_intact, synced_s = self._is_intact(), copy.identity.synced_s if copy.identity else 0
                self._stopped_ms = self._missing_since_s = 0
                self._set_phase(CopyPhase.CLAIMING)
            await self._wait_until(
                lambda: (
                    self._order.revision == self._revision and (self._order.may_serve or self._order.refusal)
                ),
                limit_s,
            )
            if not self._order.may_serve or self._order.revision != self._revision:
                raise CopyError(self._order.refusal or "the cluster has not stored this node as its owner")
            async with self._switching:
                if not was_intact and copy.identity is None:
                    await copy.create()
                    self._root = await start_thread(copy.probe, self._publish)
                if self._sender is None or self._role_term != (self._order.source, self._order.term):
                    await self._begin_sending()
                assert self._sender is not None
                self._sender.is_stopped, self._missing_since_s = False, synced_s
                self._serving_file.touch()
                self._set_phase(CopyPhase.SERVING)
        finally:
            if not self._serving_file.exists():
                self._set_phase(CopyPhase.IDLE)
        return CopierAnswer()

    async def _stop(self, limit_s: float) -> CopierAnswer:
        """Send the last changes, and wait until the cluster has stored which copies have them."""
        await self._wait_until(lambda: self._is_loaded, limit_s)
        with suppress(TimeoutError):
            async with asyncio.timeout(min(limit_s, RECORD_S_MAX)), self._switching:
                await self._check_disk(must_reload=False)
                await self._follow_order()
        sender, followers, stopped_ms = self._sender, self._order.followers, 0
        if sender is not None:
            stopped_ms = sender.begin_last_pass()
            await self._wait_until(
                lambda: self._sender is not sender or sender.is_last_pass_over(followers),
                min(LAST_PASS_S_MAX, limit_s / 2),
            )
        if sender is None or self._sender is not sender:
            self._set_phase(CopyPhase.IDLE)
        else:
            self._stopped_ms = stopped_ms
            self._set_phase(CopyPhase.STOPPED)
        await self._wait_until(
            lambda: (
                not self._order.source or (self._order.revision == self._revision and self._order.is_recorded)
            ),
            min(RECORD_S_MAX, limit_s / 2),
        )
        if sender is None or self._sender is not sender:
            return CopierAnswer()
        sender.flush_soon()
        late = [node for node in followers if node in self._order.peers and node not in self._order.followers]
        return CopierAnswer(warning=f"the last changes have not reached {' and '.join(late)}" if late else "")

    def _is_intact(self) -> bool:
        identity = self._copy.identity
        return identity is not None and identity.is_complete and not self._problem

    async def _follow_order(self) -> None:
        order = self._order
        if self._role is not None and (self._role_term != (order.source, order.term) or self._problem):
            await self._end_role()
        is_source = order.source == self._copy.blank.node and self._is_intact()
        if is_source and self._sender is None and self._phase is not CopyPhase.CLAIMING:
            with suppress(*FAILURES):  # the next probe finds the cause, and this is then repeated
                await self._begin_sending()
        if self._sender is not None:
            self._sender.set_peers(order.peers)

    async def _begin_sending(self) -> None:
        order = self._order
        await self._end_role()
        sender = Sender(self._copy, order.term, self._connect, self._notify)
        await sender.begin()
        sender.set_peers(order.peers)
        sender.is_stopped = self._phase is not CopyPhase.SERVING
        self._sender, self._role_term = sender, (order.source, order.term)
        self._role = self._tasks.create_task(sender.run())

    async def _receive(self, receiver: Receiver) -> None:
        self._stopped_ms = 0
        with suppress(*FAILURES):  # the sender reports it
            await receiver.run()

    async def _end_role(self) -> None:
        role, self._sender = self._role, None
        if role is not None:
            if not role.cancelling():
                role.cancel()
            await asyncio.wait([role])
            self._role = None
            self._notify()

    async def _watch_disk(self) -> None:
        loop, loaded_s = asyncio.get_running_loop(), 0.0
        while True:
            is_due = self._copy.identity is None and loop.time() - loaded_s > RELOAD_S
            if is_due or await self._probe() != self._root or self._problem:
                async with self._switching:
                    await self._check_disk(must_reload=is_due and self._copy.identity is None)
                loaded_s = loop.time()
            self._notify()
            await asyncio.sleep(PROBE_S)

    async def _probe(self) -> tuple[int, int] | None:
        probe = start_thread(self._copy.probe, lambda: None)
        if not (await asyncio.wait([probe], timeout=HUNG_S))[0]:
            self._problem, self._is_loaded = "its disk does not answer", True
            self._notify()
        try:
            return await probe
        except FAILURES:
            return None

    async def _check_disk(self, *, must_reload: bool) -> None:
        """Read the copy again if it is no longer the one that was loaded."""
        copy, root = self._copy, await self._probe()
        if root is None and self._root is not None and self._sender is not None:
            # A deployment with `rsync --delete` removes the identity, and a restore may replace it.
            # A wipe gets time to end, and is not sent.
            await asyncio.sleep(PROBE_S)
            await self._end_role()  # the next run begins with the new history
            with suppress(*FAILURES):
                await copy.run(partial(copy.restore_identity, self._root), is_new=True)
            root = await self._probe()
        if self._root is None and root is not None and copy.identity is not None:
            self._root = root  # a pass has created it
        is_same = root == self._root and (root is not None or copy.identity is None)
        if is_same and self._is_loaded and not (must_reload or self._problem):
            return
        if root is None and self._role is not None and not self._role.done() and copy.identity is None:
            return  # a pass is creating it
        await self._end_role()
        try:
            await copy.load()
            is_lost = (
                copy.identity is None and self._phase is CopyPhase.SERVING and self._serving_file.exists()
            )
            self._problem = copy.describe_missing_identity() if is_lost else ""
        except FAILURES as error:
            self._problem = describe_failure(error)
        self._root, self._is_loaded = root, True
        with (
            suppress(OSError),
            self._serving_file.open("r+") as file,
        ):  # for the monitor, if the service runs here
            file.write(self._problem)
            file.truncate()
        self._notify()

    def _set_phase(self, phase: CopyPhase) -> None:
        self._phase, self._revision = phase, self._revision + 1
        self._notify()

    def _notify(self) -> None:
        self._publish()
        self._wake_waiters()

    def _wake_waiters(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()

    async def _wait_until(self, condition: Callable[[], object], limit_s: float) -> bool:
        with suppress(TimeoutError):
            async with asyncio.timeout(limit_s):
                while not condition():
                    await self._changed.wait()
        return bool(condition())
