"""A node's part fits into its bounds, and what others send stays in its folder."""

import random

import pytest

from standfast.decoding import UnreadableError
from standfast.wire.control.support import CUT, SupportFile, pack_files, pack_files_within, unpack_files

FILES = (SupportFile("versions.txt", "standfast 1\n"), SupportFile("var/log.txt", "one\ntwo\n"))


def test_part_comes_as_it_went() -> None:
    assert unpack_files(pack_files(FILES)) == FILES
    assert unpack_files(pack_files_within(FILES, 10_000)) == FILES


def test_oversized_bundle_loses_the_oldest_lines_of_its_longest_file() -> None:
    chance = random.Random(7)
    lines = [f"{number} {chance.randbytes(30).hex()}\n" for number in range(5000)]
    small, long = unpack_files(pack_files_within((FILES[0], SupportFile("log", "".join(lines))), 50_000))
    assert small == FILES[0]
    assert long.text.startswith(CUT)
    assert long.text.endswith(lines[-1])
    assert long.text.splitlines(keepends=True)[1] in lines
    assert len(pack_files((small, long))) * 3 // 4 <= 50_000


def test_nothing_fits_into_nothing() -> None:
    assert unpack_files(pack_files_within(FILES, 0)) == ()


@pytest.mark.parametrize("name", ["../a", "/etc/passwd", "a//b", "", "a/..", "a\nb"])
def test_name_that_leaves_the_directory_is_refused(name: str) -> None:
    with pytest.raises(UnreadableError, match="is not a safe relative path"):
        unpack_files(pack_files((SupportFile(name, ""),)))


@pytest.mark.parametrize("word", ["", "%", "AAAA", pack_files(FILES)[:-8]])
def test_damaged_part_is_refused(word: str) -> None:
    with pytest.raises(UnreadableError):
        unpack_files(word)
