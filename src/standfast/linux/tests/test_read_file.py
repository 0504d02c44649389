"""Files are read whole, up to a limit."""

from pathlib import Path

import pytest

from standfast.linux.files import read_file


@pytest.mark.parametrize("length", [1, 100_000])
def test_file_is_read_up_to_the_limit_and_refused_beyond(tmp_path: Path, length: int) -> None:
    file = tmp_path / "file"
    file.write_bytes(b"x" * length)
    assert read_file(file, length) == b"x" * length
    with pytest.raises(OSError, match=f"longer than {length - 1} bytes"):
        read_file(file, length - 1)


def test_file_of_the_kernel_is_read_although_it_tells_no_length() -> None:
    file = Path("/proc/version")
    assert (file.stat().st_size, read_file(file)) == (0, file.read_bytes())
