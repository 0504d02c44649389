"""Makes the sample of a release by running that release. README.md describes its contents.

Usage, as root: python -m tests.samples.make VERSION COMMIT
"""

import json
import shutil
import sqlite3
import subprocess
import sys
import sysconfig
import tarfile
import tempfile
import tomllib
import venv
import zlib
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

from tests.boot.core import NETWORK, boot_server
from tests.corosync.machines import Machine
from tests.samples.sample_lab import NODES, POWER_SOCKET, open_sample_lab
from tests.support.distribution import POSTGRESQL_VERSION
from tests.support.waiting import eventually

from standfast.lab.cluster import Node

HERE = Path(__file__).parent
ROOT = HERE.parents[1]
WAIT_S_MAX = 180.0
DATA = f"var/lib/postgresql/{POSTGRESQL_VERSION}/main"
NODE = """    <clusternode name="vapp{0}" votes="1" nodeid="{0}">
      <fence><method name="power"><device name="power" port="vapp{0}"/></method></fence>
    </clusternode>
"""
CONF = f"""<?xml version="1.0"?>
<cluster name="shop" config_version="{{version}}">
  <clusternodes>
{"".join(NODE.format(number) for number in (1, 2, 3))}  </clusternodes>
  <cman/>
  <totem token="5000"/>
  <fence_daemon post_join_delay="60"/>
  <fencedevices><fencedevice name="power" agent="fence_lab" ipaddr="{POWER_SOCKET}"/></fencedevices>
  <rm>
    <failoverdomains>
      <failoverdomain name="pair" restricted="1">
        <failoverdomainnode name="vapp1"/><failoverdomainnode name="vapp2"/>
      </failoverdomain>
    </failoverdomains>
    <service name="web" domain="pair"><script name="web" file="/etc/init.d/web"/></service>
    <service name="mail" domain="pair"><script name="mail" file="/etc/init.d/mail"/></service>
{{more}}  </rm>
</cluster>
"""
BATCH = """    <!-- für die Nacht -->
    <service name="batch" domain="pair"><script name="batch" file="/etc/init.d/batch"/></service>
"""
DATABASE = f"""    <clone primaries="1" replication="degrade">
      <service name="db" domain="pair">
        <postgresql-replica name="db" directory="/{DATA}" password="sample-replication-password"/>
      </service>
    </clone>
"""


def install_release(version: str, commit: str, directory: Path) -> Path:
    """Install a commit with the checkout's libraries, and return the directory of its programs."""
    venv.create(directory, symlinks=True)
    archive = subprocess.check_output(("git", "-C", ROOT, "archive", commit, "src", "pyproject.toml"))
    subprocess.run(("tar", "--extract", "--directory", directory), input=archive, check=True)
    (packages,) = directory.glob("lib/python*/site-packages")
    (packages / "release.pth").write_text(f"{directory}/src\n{sysconfig.get_path('purelib')}\n")
    metadata = packages / f"standfast-{version}.dist-info/METADATA"
    metadata.parent.mkdir()
    metadata.write_text(f"Metadata-Version: 2.1\nName: standfast\nVersion: {version}\n")
    scripts = tomllib.loads((directory / "pyproject.toml").read_text())["project"]["scripts"]
    for name, entry_point in scripts.items():
        module, _, function = entry_point.partition(":")
        program = directory / "bin" / name
        program.write_text(
            f"#!{directory}/bin/python\nfrom {module} import {function}\nraise SystemExit({function}())\n"
        )
        program.chmod(0o755)
    return directory / "bin"


class SampleMaker:
    """Uses one release on a lab's machines, and copies what it stores and prints into a directory."""

    def __init__(self, programs: Path, machines: Sequence[Machine], sample: Path) -> None:
        self.programs, self.machines, self.sample = programs, machines, sample
        self.lab = machines[0].lab

    def make(self) -> None:
        """Run all steps."""
        self.form_cluster()
        self.add_database()
        self.make_decisions()
        self.use_console()
        self.save_running_state()
        self.save_backup()
        self.run("vapp1", "clusvcadm -U mail")
        self.stop_cluster()
        self.save_stopped_state()
        self.set_up_boot_server()

    def run(self, node: str, script: str) -> str:
        """Run a shell script with the release's programs; it must succeed."""
        print(f"{node}: {script}", flush=True)
        words = ("sh", "-ec", f"cd /; PATH={self.programs}:$PATH\n{script}")
        done = Node(self.lab, node).run(words, timeout_s=WAIT_S_MAX)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def save_answer(self, name: str, command: str) -> None:
        """Keep what the release prints about its own data, as the reference for later releases."""
        self._prepare(f"answers/{name}").write_text(self.run("vapp1", command))

    def copy(self, source: Path, name: str) -> None:
        """Copy a file, or the regular files of a directory other than locks."""
        for file in (source, *source.rglob("*")):
            if file.is_file() and not file.is_symlink() and not file.name.endswith("lock"):
                shutil.copy2(file, self._prepare(str(name / file.relative_to(source))))

    def start_node(self, node: str) -> None:
        self.run(node, "standfast node start --wait-quorum 120")
        self.run(node, "setsid standfast-ricci </dev/null >/dev/null 2>&1 &")

    def activate(self, version: int, more: str) -> None:
        (self.machines[0].root / "run/standfast/next.conf").write_text(
            CONF.format(version=version, more=more)
        )
        self.run("vapp1", "ccs_tool update /run/standfast/next.conf; rm /run/standfast/next.conf")

    def wait_for(self, script: str) -> None:
        probe = f"if {script}; then echo yes; else sleep 2; fi"
        eventually(lambda: self.run("vapp1", probe), within_s=WAIT_S_MAX, what=script)

    def form_cluster(self) -> None:
        """Start the nodes, change the configuration, move a service and fence a node."""
        for machine in self.machines:
            machine.conf.write_text(CONF.format(version=1, more=""))
        with ThreadPoolExecutor() as pool:
            list(pool.map(self.start_node, NODES))
        self.wait_for('[ "$(clustat | grep -c started)" = 2 ]')
        self.activate(2, BATCH)
        self.run("vapp1", "fence_node vapp3")
        self.wait_for("standfast fence history --json | grep -q external")
        eventually(lambda: all(machine.power == "on" for machine in self.lab.status().machines))
        self.start_node("vapp3")
        self.run("vapp1", "clusvcadm -d web; clusvcadm -e web -m vapp1; clusvcadm -r web -m vapp2")

    def add_database(self) -> None:
        for node in NODES[:2]:
            self.run(node, f"install -d -o postgres /run/postgresql /etc/postgresql/{POSTGRESQL_VERSION}")
            self.run(node, f"install -d -o postgres /var/lib/postgresql/{POSTGRESQL_VERSION}")
        options = "--locale C -o shared_buffers=8MB -- --no-sync --wal-segsize=1"
        self.run("vapp1", f"pg_createcluster {POSTGRESQL_VERSION} main {options}")
        self.activate(3, BATCH + DATABASE)
        self.wait_for("standfast replica status | grep -q 'sync standby *streaming'")

    def make_decisions(self) -> None:
        """Make permanent decisions. `use_console` adds a temporary one."""
        self.run("vapp1", "standfast service disable batch --yes; standfast service ban web vapp1 --yes")
        self.run("vapp1", "standfast node attribute set site a --node vapp2")
        self.run("vapp1", "standfast node standby vapp3 --yes")

    def fetch_pairing_code(self, node: str) -> str:
        return str(json.loads(self.run(node, "standfast node pair --json"))["code"])

    def use_console(self) -> None:
        data = self.lab.place.get_machine_root("core") / "var/lib/standfast/console"
        pairs = (f"10.1.4.{201 + index}={self.fetch_pairing_code(node)}" for index, node in enumerate(NODES))
        client = f"cd {ROOT}; {sys.executable} -m tests.samples.console_client {self.programs}/standfast"
        self.run("core", f"{client} /var/lib/standfast/console {' '.join(pairs)}")
        with closing(sqlite3.connect(data / "console.db")) as database:
            (version,) = database.execute("PRAGMA user_version").fetchone()
            lines = (*database.iterdump(), f"PRAGMA user_version = {version};")
        self._prepare("console.sql").write_text("\n".join(lines))

    def save_running_state(self) -> None:
        self.save_answer("config-history.json", "standfast config history --json")
        self.save_answer("fence-history.json", "standfast fence history --json")
        self.save_answer("replay.jsonl", "standfast replay --json")
        self.save_answer("boot-id", "cat /proc/sys/kernel/random/boot_id")
        for name in ("etc/cluster", "var/lib/standfast", "run/standfast"):
            self.copy(self.machines[0].root / name, f"running/{name}")

    def save_backup(self) -> None:
        self.run("vapp1", "standfast cluster backup /var/log/cluster/shop.tar.gz --yes")
        self.copy(self.machines[0].root / "var/log/cluster/shop.tar.gz", "backup.tar.gz")

    def stop_cluster(self) -> None:
        others = [machine.name for machine in self.machines[1:]]
        pairs = " ".join(f"--pair {node}={self.fetch_pairing_code(node)}" for node in others)
        self.run("vapp1", f"standfast cluster stop --yes {pairs}")

    def save_stopped_state(self) -> None:
        for machine in self.machines:
            for name in ("etc/cluster", "etc/corosync", "var/lib/standfast", f"{DATA}.standfast/state.json"):
                self.copy(machine.root / name, f"stopped/{machine.name}/{name}")
            # The running node's recording is enough, and it does not compress further.
            shutil.rmtree(self.sample / f"stopped/{machine.name}/var/lib/standfast/record")

    def set_up_boot_server(self) -> None:
        directories = "--tftp /srv/tftp --www /srv/www --nfs /srv/images"
        script = f"""PATH={self.programs}:$PATH
            standfast boot init --network {NETWORK} --domain example.com {directories} >&2
            standfast boot node add vapp1 vapp2 --mac 00:0c:29:10:52:d4,00:0c:29:10:52:d5 --group web >&2"""
        with boot_server() as server:
            done = server.run("sh", "-ec", script)
            assert done.returncode == 0, done.stderr
            for name in ("etc/cluster", "var/lib/standfast"):
                self.copy(server.path(f"/{name}"), f"boot-server/{name}")

    def _prepare(self, name: str) -> Path:
        path = self.sample / name
        path.parent.mkdir(parents=True, exist_ok=True)
        return path


def write_archive(sample: Path, target: Path) -> None:
    """Pack a sample. It must not reveal the paths of the machine that made it."""
    files = sorted(path for path in sample.rglob("*") if path.is_file())
    for file in files:
        data = file.read_bytes()
        if file.suffix == ".gz":
            data = zlib.decompressobj(zlib.MAX_WBITS | 16).decompress(data)
        for path in (ROOT, Path(sys.base_prefix, "bin"), Path(tempfile.gettempdir(), "sf-")):
            assert bytes(path) not in data, f"{file.relative_to(sample)} contains {path}"
    with tarfile.open(target, "w:xz", preset=9) as archive:
        for file in files:
            archive.add(file, file.relative_to(sample))


def make_sample(version: str, commit: str, maker: type[SampleMaker] = SampleMaker) -> None:
    """Write the archive of a release into this directory."""
    release = Path(
        f"/tmp/standfast-{version}"
    )  # the same on every machine, because stored command lines name it
    release.mkdir(0o755)
    with tempfile.TemporaryDirectory(prefix="sf-sample-") as directory, ExitStack() as cleanup:
        cleanup.callback(shutil.rmtree, release)
        programs = install_release(version, commit, release)
        with open_sample_lab() as machines:
            maker(programs, machines, Path(directory, "sample")).make()
        write_archive(Path(directory, "sample"), HERE / f"{version}.tar.xz")


if __name__ == "__main__":
    make_sample(*sys.argv[1:3])
