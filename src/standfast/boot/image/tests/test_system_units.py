"""What systemd does on a node without disks does not differ from what it does on others, where that matters."""

from pathlib import Path

import standfast
from standfast.boot.image import system_units
from standfast.boot.image.installation import HOME

DROP_INS = "system/corosync.service.d"
ELSEWHERE = Path(standfast.__path__[0]).parents[1] / "systemd" / "corosync.service.d/standfast.conf"


def test_corosync_is_prepared_as_on_other_nodes_by_one_python() -> None:
    (name,) = (path for path in system_units.FILES if DROP_INS in path)
    assert Path(name).name > ELSEWHERE.name  # of two drop-ins, the later one holds
    (prepares,) = (line for line in ELSEWHERE.read_text().splitlines() if line.startswith("ExecStartPre="))
    directly = prepares.replace(
        "standfast node start", f"/{HOME}/bin/python3 -m standfast.node.startstop.start_command"
    )
    assert system_units.FILES[name].endswith(f"ExecStartPre=\n{directly}\n")
