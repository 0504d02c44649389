"""The smallest root of a real node: this machine's own corosync, Python and fence agent, this Standfast, and no systemd.

`python -m tests.boot.small_node KERNEL` makes an image of it on the boot server where it runs, KERNEL being an unpacked one.
"""

import shutil
import sys
import tempfile
from importlib.resources import files
from pathlib import Path

from tests.boot.own_image import copy_programs, own_parts, put_image

from standfast.boot.image.build_tools import run_build_tool
from standfast.boot.image.installation import copy_installation
from standfast.devtools.emulated.kernel_package import find_kernel

LIBRARIES = Path("/usr/lib/x86_64-linux-gnu")
PROGRAMS = (
    *("corosync", "corosync-cfgtool", "corosync-quorumtool", "ipmitool", "ip", "curl", "busybox"),
    *(str(LIBRARIES / name) for name in ("libcpg.so.4", "libvotequorum.so.8", "libcmap.so.4", "libcfg.so.7")),
    # What programs load when they need it.
    *(
        str(LIBRARIES / name)
        for name in ("kronosnet/crypto_nss.so", "libsoftokn3.so", "libfreebl3.so", "libfreeblpriv3.so")
    ),
    str(LIBRARIES / "libgcc_s.so.1"),
)
NEEDLESS = shutil.ignore_patterns(
    *("test", "tests", "idlelib", "lib2to3", "tkinter", "turtle*", "pydoc_data", "ensurepip", "config-*"),
)
INIT = """\
#!/bin/busybox sh
export PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LANG=C.UTF-8
busybox mkdir -p /dev/shm /dev/pts
busybox mount -t tmpfs shm /dev/shm
busybox mount -t devpts pts /dev/pts
exec </dev/ttyS0 >/dev/ttyS0 2>&1
hostname -F /etc/hostname
ip link set lo up
standfast node start --no-wait
sh /usr/local/lib/standfast/tell_stages.sh &
while :; do sh </dev/ttyS1 >/dev/ttyS1 2>&1; done
"""
WEB_SERVER = """\
#!/bin/sh
# The document's service, as small as it can be.
server="busybox start-stop-daemon -p /run/httpd.pid"
case "$1" in
  start) $server -S -q -b -m -x /bin/busybox -- httpd -f -h /var/www/html ;;
  stop) $server -K -o -q ;;
  status) kill -0 "$(cat /run/httpd.pid)" ;;
esac
"""


def make_root(root: Path) -> None:
    """Make it in a new folder."""
    for name in ("bin", "sbin", "lib", "lib64"):
        (root / "usr" / name).mkdir(parents=True)
        (root / name).symlink_to(f"usr/{name}")
    for name in ("proc", "sys", "dev", "run", "tmp", "root", "var/log", "var/lib/corosync", "etc/corosync"):
        (root / name).mkdir(parents=True)
    (root / "var/run").symlink_to("../run")
    python = Path("/usr/bin/python3").resolve().name  # for the fence agent
    shutil.copytree(f"/usr/lib/{python}", root / "usr/lib" / python, ignore=NEEDLESS, symlinks=True)
    packages = Path("/usr/lib/python3/dist-packages")
    for name in ("pexpect", "ptyprocess"):
        shutil.copytree(packages / name, root / str(packages)[1:] / name)
    modules = (*packages.glob("pycurl*.so"), *Path(f"/usr/lib/{python}/lib-dynload").glob("*.so"))
    copy_programs((*PROGRAMS, f"/usr/bin/{python}", *map(str, modules)), root)
    (root / "usr/bin/python3").symlink_to(python)
    for name in run_build_tool(("busybox", "--list"), "busybox-static").split():
        if not (root / "usr/bin" / name).exists() and not (root / "usr/sbin" / name).exists():
            (root / "usr/bin" / name).symlink_to("busybox")
    shutil.copytree("/usr/share/fence", root / "usr/share/fence")
    shutil.copy("/usr/sbin/fence_ipmilan", root / "usr/sbin")
    copy_installation(root)
    copy_programs(needed_by(root / "opt"), root)
    stages = files("standfast.boot.image") / "tell_stages.sh"
    texts = {
        "etc/passwd": "root:x:0:0:root:/root:/bin/sh\n",
        "etc/group": "root:x:0:\n",
        "usr/local/lib/standfast/tell_stages.sh": stages.read_text(),
        "etc/init.d/apache2": WEB_SERVER,
        "usr/sbin/init": INIT,
    }
    for path, text in texts.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).unlink(missing_ok=True)
        (root / path).write_text(text)
        (root / path).chmod(0o755)


def needed_by(folder: Path) -> set[str]:
    """Return the system's libraries that the interpreter and the modules below a folder need."""
    binaries = (*folder.glob("*/bin/python3"), *folder.rglob("*.so"))
    said = "".join(run_build_tool(("ldd", str(binary)), "libc-bin") for binary in binaries)
    return {word for word in said.split() if word.startswith(("/lib", "/usr/lib")) and not word.endswith(":")}


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as made:
        make_root(Path(made) / "root")
        put_image("", own_parts(Path(made), find_kernel(Path(sys.argv[1]))))
