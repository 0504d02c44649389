"""SIGTERM and SIGHUP as KeyboardInterrupt."""

import signal

import pytest

from standfast.command_line.interruption import interrupt_on_termination


@pytest.fixture(params=[signal.SIGTERM, signal.SIGHUP])
def number(request):
    original = signal.getsignal(request.param)
    yield request.param
    signal.signal(request.param, original)


def test_signal_interrupts_only_inside_the_block(number):
    received = []
    signal.signal(number, lambda *_: received.append(number))
    with pytest.raises(KeyboardInterrupt), interrupt_on_termination():
        signal.raise_signal(number)
    assert not received
    signal.raise_signal(number)
    assert received == [number]


def test_ignored_signal_stays_ignored_as_under_nohup(number):
    signal.signal(number, signal.SIG_IGN)
    with interrupt_on_termination():
        assert signal.getsignal(number) == signal.SIG_IGN
    assert signal.getsignal(number) == signal.SIG_IGN
