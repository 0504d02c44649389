"""The file that tells logind how long a shutdown waits: the one whose value is in force."""

import shutil
from pathlib import Path

from standfast.cli.doctor.shutdown_delay import find_delay_config_file

OURS = Path(__file__).resolve().parents[5] / "systemd/logind.conf.d/zz-standfast.conf"
UPGRADES = (
    "usr/lib/systemd/logind.conf.d/unattended-upgrades-logind-maxdelay.conf"  # where its package has it
)


def put(file: Path, text: str = "[Login]\n# delay\nInhibitDelayMaxSec=30\n") -> Path:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)
    return file


def test_last_name_counts_whatever_its_directory_is(tmp_path: Path) -> None:
    put(tmp_path / "etc/systemd/logind.conf.d/standfast.conf")
    other = put(tmp_path / UPGRADES)
    assert find_delay_config_file(tmp_path) == str(other)


def test_our_file_comes_after_that_of_unattended_upgrades(tmp_path: Path) -> None:
    ours = put(tmp_path / "etc/systemd/logind.conf.d" / OURS.name)
    shutil.copy(OURS, ours)
    put(tmp_path / UPGRADES)
    assert find_delay_config_file(tmp_path) == str(ours)


def test_file_hides_one_of_the_same_name_in_a_later_directory(tmp_path: Path) -> None:
    put(tmp_path / "usr/lib/systemd/logind.conf.d/a.conf")
    put(tmp_path / "etc/systemd/logind.conf.d/a.conf", "")
    main = put(tmp_path / "etc/systemd/logind.conf")
    assert find_delay_config_file(tmp_path) == str(main)


def test_nobody_says_anything(tmp_path: Path) -> None:
    put(tmp_path / "etc/systemd/logind.conf", "[Login]\n#InhibitDelayMaxSec=5\n")
    assert find_delay_config_file(tmp_path) == ""
