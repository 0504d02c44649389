"""Signal handling during startup: SIGHUP is ignored, and termination is deferred until the event loop runs.

The previous daemon may have left the watchdog armed, and only code that runs in the event loop can disarm it.
"""

import asyncio
import signal
import threading
from collections.abc import Callable, Mapping
from types import FrameType
from typing import override

_TERMINATION_SIGNALS = (signal.SIGTERM, signal.SIGINT)


class EarlySignalHandlers:
    """The signal handlers used from process start until the event loop installs its own."""

    def __init__(self) -> None:
        self.is_exit_requested = False  # a termination signal has arrived

    @property
    def handlers(self) -> Mapping[int, Callable[[int, FrameType | None], None]]:
        """The handler for each signal number."""
        return {signal.SIGHUP: _ignore, **dict.fromkeys(_TERMINATION_SIGNALS, self._record_signal)}

    def _record_signal(self, _number: int, _frame: FrameType | None) -> None:
        """Record the first signal. A second one terminates the process immediately, in case startup hangs."""
        self.is_exit_requested = True
        for number in _TERMINATION_SIGNALS:
            signal.signal(number, signal.SIG_DFL)


class SignalKeepingLoop(asyncio.SelectorEventLoop):
    """An event loop whose closing does not let a signal kill a restarting daemon, or SIGHUP replace an exit status.

    asyncio restores the default action of its signals. Even a moment of that is fatal, because other threads do not
    block them. systemd does not restart a daemon that SIGHUP has killed.
    """

    @override
    def close(self) -> None:
        """Close the loop. Signals that remain handled no longer write to its socket."""
        signal.set_wakeup_fd(-1)
        super().close()

    @override
    def remove_signal_handler(self, sig: int) -> bool:
        """Keep a forwarded signal, ignore SIGHUP, and restore the default action of any other. Called by close()."""
        if signal.getsignal(sig) is _forward_to_main_thread:
            return False
        if sig == signal.SIGHUP:
            signal.signal(sig, signal.SIG_IGN)
            return True
        return super().remove_signal_handler(sig)


def block_signals_for_exec() -> None:
    """Keep signals pending across exec, until the new program has installed its handlers.

    Call this in the main thread while a SignalKeepingLoop runs. The kernel then delivers signals to other threads,
    so they are forwarded.
    """
    signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGHUP, *_TERMINATION_SIGNALS))
    for number in (signal.SIGHUP, *_TERMINATION_SIGNALS):
        signal.signal(number, _forward_to_main_thread)
    signal.set_wakeup_fd(-1)  # the loop's callbacks no longer run


def _forward_to_main_thread(number: int, _frame: FrameType | None) -> None:
    """Forward a signal to the main thread, where it is blocked and stays pending."""
    signal.pthread_kill(threading.get_ident(), number)


def _ignore(_number: int, _frame: FrameType | None) -> None:
    """Ignore a signal. Unlike SIG_IGN, a handler is not inherited by executed programs."""
