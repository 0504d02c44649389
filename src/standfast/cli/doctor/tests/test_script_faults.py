"""Which scripts of services `standfast doctor` misses on this node."""

from pathlib import Path

from standfast.cli.doctor.probes import find_script_problems
from standfast.conf.syntax.document import walk
from standfast.conf.syntax.parse import parse


def faults(point: Path | str, file: Path | str) -> list[tuple[str, str]]:
    text = f'<cluster><fs name="a" mountpoint="{point}/"/><script name="a" file="{file}"/></cluster>'
    return list(find_script_problems(list(walk(parse("cluster.conf", text.encode()).root))))


def test_script_on_a_disk_that_is_not_here_is_not_missed(tmp_path: Path) -> None:
    assert faults(tmp_path, tmp_path / "bin/start") == []


def test_nor_is_a_link_to_such_a_script(tmp_path: Path) -> None:
    (tmp_path / "start").symlink_to(tmp_path / "disk/start")
    assert faults(tmp_path / "disk", tmp_path / "start") == []


def test_script_is_missed_where_its_disk_is_mounted() -> None:
    assert faults("/proc", "/proc/start") == [("/proc/start", "no such file")]


def test_script_beside_the_disk_is_missed(tmp_path: Path) -> None:
    assert faults(tmp_path / "disk", tmp_path / "disk2") == [(f"{tmp_path}/disk2", "no such file")]
