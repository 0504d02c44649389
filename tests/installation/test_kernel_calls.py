"""Calls of the kernel work with any Python, also with one that was built without them, as conda's is."""

import os
import select
import signal
import subprocess

import pytest

from standfast.linux.kernel_calls import create_memfd, open_pidfd, signal_pidfd


@pytest.fixture(autouse=True, params=["whole", "lacking"])
def _python(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "lacking":
        for module, name in ((os, "pidfd_open"), (os, "memfd_create"), (signal, "pidfd_send_signal")):
            monkeypatch.delattr(module, name, raising=False)


def test_process_is_terminated_and_its_end_is_seen() -> None:
    with subprocess.Popen(("sleep", "infinity")) as child:
        process = open_pidfd(child.pid)
        assert not os.get_inheritable(process)
        assert select.select([process], [], [], 0)[0] == []
        signal_pidfd(process, signal.SIGTERM)
        assert select.select([process], [], [], 60)[0] == [process]
    assert child.returncode == -signal.SIGTERM
    with pytest.raises(ProcessLookupError, match="No such process"):
        signal_pidfd(process, signal.SIGTERM)
    with pytest.raises(ProcessLookupError, match="No such process"):
        open_pidfd(child.pid)
    os.close(process)


def test_memory_is_read_as_it_was_written() -> None:
    descriptor = create_memfd("input")
    assert not os.get_inheritable(descriptor)
    os.write(descriptor, b"secret")
    assert os.pread(descriptor, 100, 0) == b"secret"
    os.close(descriptor)
