"""The smallest root that a first stage can hand over to: it only says what it finds.

`python -m tests.boot.tiny_image KERNEL` makes an image of it on the boot server where it runs, KERNEL being an unpacked one.
"""

import shutil
import sys
import tempfile
from pathlib import Path

from tests.boot.own_image import Parts, own_parts, put_image

from standfast.devtools.emulated.kernel_package import Kernel, find_kernel

UP = "tiny: up"
_INIT = f"""#!/bin/busybox sh
exec </dev/ttyS0 >/dev/ttyS0 2>&1
PATH=/bin
echo "tiny: name $(hostname), address $(ip -4 -o address show eth0 | awk '{{ print $4 }}')"
echo "tiny: time $(date +%s)"
for file in /etc/*; do echo "tiny: $file: $(cat $file)"; done
echo "tiny: room $(df -m / | awk 'END {{ print $2 }}')"
echo x >/etc/written && echo "tiny: can write"
echo "{UP}"
sleep 1000
"""


def tiny_parts(folder: Path, kernel: Kernel) -> Parts:
    """Make them in an empty folder."""
    root = folder / "root"
    for path in ("usr/bin", "sbin", "etc", "proc", "sys", "dev", "run"):
        (root / path).mkdir(parents=True)
    (root / "bin").symlink_to("usr/bin")
    shutil.copy("/bin/busybox", root / "usr/bin/busybox")
    (root / "sbin/init").write_text(_INIT)
    (root / "sbin/init").chmod(0o755)
    (root / "etc/shared").write_text("by all")
    for name in ("covered", "unwanted"):
        (root / "etc" / name).write_text("of the image")
    return own_parts(folder, kernel)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as made:
        put_image("", tiny_parts(Path(made), find_kernel(Path(sys.argv[1]))))
