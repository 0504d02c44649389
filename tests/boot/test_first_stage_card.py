"""The first stage's network step, on a card that cannot be started."""

import shutil
import subprocess
from importlib.resources import files

import pytest

SCRIPT = (files("standfast.boot.image") / "first_stage.sh").read_text()
FUNCTIONS = SCRIPT[SCRIPT.index("PAUSE_S=") : SCRIPT.index("# --- main")]
# Without its firmware, a bnx2 card has a driver and an interface, and only bringing it up fails.
MACHINE = """
load() { :; }
find_card() { card=eth0; }
ip() { [ "$3" = lo ] || { echo "ip: SIOCSIFFLAGS: No such file or directory" >&2; return 2; }; }
udhcpc() { exit 3; }
give_up() { echo "$*"; exit 1; }
"""


@pytest.mark.skipif(shutil.which("busybox") is None, reason="busybox is not installed")
def test_card_without_its_firmware_names_the_firmware() -> None:
    script = f"{FUNCTIONS}{MACHINE}network"
    result = subprocess.run(("busybox", "sh", "-c", script), capture_output=True, check=False, text=True)
    assert result.returncode == 1
    assert "eth0 cannot be started (No such file or directory); it may lack its firmware" in result.stdout
