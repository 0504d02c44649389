"""The lab waits for the monitor socket of a starting QEMU."""

import socket

from standfast.devtools.emulated.monitor import is_ready


def test_socket_that_is_missing_or_not_yet_listening_is_not_ready(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # socket paths are limited to 108 bytes
    path = tmp_path.joinpath("qmp").relative_to(tmp_path)
    assert not is_ready(path)
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(str(path))
        assert not is_ready(path)
