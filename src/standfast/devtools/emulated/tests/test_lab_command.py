"""`./run lab` finds its lab's directory, shows the machines, and rejects bad input before it starts anything."""

from pathlib import Path

import pytest

from standfast.devtools.emulated.diskless_lab import DisklessLabStatus, MachineStatus
from standfast.devtools.emulated.lab_command import find_directory_option, main, render_status
from standfast.lab.client_protocol import PowerState


@pytest.mark.parametrize(
    ("line", "directory"),
    [
        ("status", None),
        ("--dir a status", Path("a")),
        ("up --diskless --dir=a", Path("a")),
        ("exec --dir a vapp1 ls --dir b", Path("a")),
        ("exec vapp1 ls --dir b", None),
        ("status --dir", None),
    ],
)
def test_directory_option_is_found(line, directory):
    assert find_directory_option(line.split()) == directory


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--nodes 0", "argument --nodes: invalid choice"),
        ("--debian 11", "choose from"),
        ("--nodes 3 --no-cluster", "not allowed with"),
        ("--postgres", "unrecognized arguments: --postgres"),
    ],
)
def test_invalid_option_starts_nothing(options, message, tmp_path, capsys):
    with pytest.raises(SystemExit, match="2"):
        main(["--dir", str(tmp_path / "lab"), "up", "--diskless", *options.split()])

    assert message in capsys.readouterr().err
    assert list(tmp_path.iterdir()) == []


def test_status_shows_machines_and_cut_links():
    machines = (
        MachineStatus(name="core", power=PowerState.OFF, address="10.1.4.1"),
        MachineStatus(name="vapp1", power=PowerState.ON, address="10.1.4.201", mac="00:0c", bmc="10.1.4.111"),
    )

    text = render_status(DisklessLabStatus(machines=machines, cut=("vapp1", "vapp2"), unplugged=("vapp3",)))

    assert text.splitlines() == [
        "MACHINE  POWER  ADDRESS     MAC    BMC",
        "core     off    10.1.4.1    -      -",
        "vapp1    on     10.1.4.201  00:0c  10.1.4.111",
        "The link between vapp1 and vapp2 is cut.",
        "All links of vapp3 are cut.",
    ]
