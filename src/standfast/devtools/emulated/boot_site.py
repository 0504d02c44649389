"""A diskless cluster of emulated machines with `core` as its boot server, for the demo, tests and benchmarks."""

import os
import shlex
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from msgspec import Struct, json, structs

from standfast.boot.loader_programs import obtain_boot_loaders
from standfast.boot.node_ssh import ssh_command
from standfast.boot.site.paths import boot_paths_under
from standfast.boot.site.settings import BootNode, Site
from standfast.boot.stages import FAILED, JOINED, STAGES, BootProgress
from standfast.decoding import UnreadableError, from_json
from standfast.devtools.demos.demo_output import Narrator, wait_until
from standfast.devtools.emulated import image_builder
from standfast.devtools.emulated.acceleration import has_kvm
from standfast.devtools.emulated.emulated_lab import EmulatedLab
from standfast.devtools.emulated.hardware import Hardware, build_example_hardware
from standfast.devtools.emulated.kernel_package import get_cache_directory
from standfast.devtools.emulated.qemu import KERNEL_OPTIONS
from standfast.errors import StandfastError
from standfast.lab.cluster import Node
from standfast.wire.control.fencing import FenceRecord

CONF = "/etc/cluster/cluster.conf"
IMAGES = "/data/bootserv/img"
SERVICE = "VirtualHTTP"
ADDRESS = "10.1.4.150"
WAIT_S = 900.0  # timeout for each step; without KVM, a boot on a busy host takes minutes
BOOT_S = 600  # post_join_delay: how much later than its peers a node may boot
TOKEN_MS = 10000  # emulated machines on a busy host stall for seconds
MEMORY_MIB = 1024
_LOOK_S = 0.5
_BYTES_MAX = 1024 * 1024  # limit on command output
_PATHS = boot_paths_under("")
_LOADERS = "boot-loaders"  # in the cache directory

_LINUX = "linux-image-cloud-amd64"
_ROUTER = """\
# iPXE asks for an IPv6 router, too, and waits 13 s for one.
enable-ra
dhcp-range=::,constructor:eth0,ra-only
"""
_SERVICE_XML = f"""\
    <service autostart="1" name="{SERVICE}">
      <ip address="{ADDRESS}" monitor_link="1"/>
      <script name="http" file="/etc/init.d/apache2"/>
    </service>
"""
# Reuse one connection, because an SSH handshake takes seconds under emulation. Source: ssh_config(5).
_KEEP = ("-o", "ControlMaster=auto", "-o", "ControlPath=/run/ssh-%C", "-o", "ControlPersist=yes")


class BootedMachine:
    """An emulated node, reached over SSH from the boot server."""

    def __init__(self, core: Node, name: str, address: str) -> None:
        self.name = name
        self._core = core
        self._node = BootNode(name=name, address=address, macs=())

    def run(
        self, arguments: Sequence[str], *, text: str | None = None, timeout_s: float | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Run a command on the node. The exit status is 255 if it is unreachable. Raises StandfastError."""
        program, *words = ssh_command(boot_paths_under(""), self._node, (shlex.join(arguments),))
        return self._core.run((program, *_KEEP, *words), text=text, timeout_s=timeout_s)


def build_rack_hardware(machines: int) -> tuple[Hardware, ...]:
    """Return machines with enough memory to hold an image."""
    return tuple(
        structs.replace(build_example_hardware(number), memory_mib=MEMORY_MIB)
        for number in range(1, machines + 1)
    )


@contextmanager
def create_netboot_lab(
    narrator: Narrator,
    directory: Path,
    machines: Sequence[Hardware],
    debian: int | None = None,
    *,
    containers: bool = False,
) -> Iterator[BootSite]:
    """Create a lab in `directory` with all machines off, and remove it on exit. Raises StandfastError.

    `debian` is the release of its images, by default the host's. `containers` replaces QEMU.
    """
    if os.geteuid() != 0:
        raise StandfastError("building the boot image requires root", code="demo-failed")
    cache = get_cache_directory(os.environ)
    shared = image_builder.prepare_build_caches(narrator, cache, debian)
    _cache_boot_loaders(cache / _LOADERS)
    kvm = not containers and has_kvm(cache, narrator.progress)
    if not containers:
        narrator.progress(
            "using KVM acceleration" if kvm else "KVM is not available; using slow software emulation"
        )
    with EmulatedLab.up(
        directory, machines, kvm=kvm, containers=containers, shared=shared, progress=narrator.progress
    ) as hall:
        yield BootSite(narrator, hall, cache, debian)


def _cache_boot_loaders(directory: Path) -> None:
    """Cache the boot loaders, because `core` cannot reach a package mirror. Raises StandfastError or OSError."""
    site = Site(network="", address="", interface="", domain="")
    kept = structs.replace(site, tftp=f"{directory}{site.tftp}", www=f"{directory}{site.www}")
    for path, data in obtain_boot_loaders(kept).items():
        if not Path(path).exists():
            Path(path).parent.mkdir(parents=True, exist_ok=True)
            Path(path).write_bytes(data)


class _Member(Struct, frozen=True):
    name: str
    manager: bool
    victim: bool


class _Service(Struct, frozen=True):
    name: str
    state: str
    owner: str | None


class ClusterStatus(Struct, frozen=True):
    """The cluster status that a node reports; empty if the node is not an active member."""

    synced: bool = False
    nodes: tuple[_Member, ...] = ()
    services: tuple[_Service, ...] | None = None

    @property
    def members(self) -> set[str]:
        """The active members."""
        return {node.name for node in self.nodes if self.synced and node.manager and not node.victim}


class BootSite:
    """The boot server and its machines."""

    def __init__(self, narrator: Narrator, hall: EmulatedLab, cache: Path, debian: int | None = None) -> None:
        """`cache` is a persistent directory for the components of images, and `debian` is their release."""
        self._debian = debian
        self.narrator = narrator
        self.lab = hall
        self.core = hall.core
        self._cache = cache
        self.loader_cache = cache / _LOADERS
        self.nodes = {
            machine.name: BootedMachine(hall.core, machine.name, machine.address)
            for machine in hall.rack.machines
        }

    def become_boot_server(self, *packages: str) -> None:
        """Set up `core` as a boot server whose images will include these extra packages."""
        self.install_cached_loaders()
        network = ("--network", "10.1.4.0/24", "--domain", "test.example.com")
        self.run_and_show("standfast", "boot", "init", *network)
        self.configure_emulation(*packages)

    def install_cached_loaders(self) -> None:
        """Give `core` the boot loaders, which it cannot download, and the dnsmasq settings that speed up iPXE."""
        self.run_quietly("cp", "-r", f"{self.loader_cache}/.", "/")
        self.write_server_file("/etc/cluster/dnsmasq.d/lab.conf", _ROUTER)

    def configure_emulation(self, *packages: str) -> None:
        """Select a kernel and options that are fast under emulation, and these extra packages."""
        settings = (
            f'kernel_options = "{KERNEL_OPTIONS}"\npackages = {json.encode((_LINUX, *packages)).decode()}\n'
        )
        self.write_server_file(_PATHS.settings, settings + self.run_quietly("cat", _PATHS.settings))

    def mount_build_cache(self) -> None:
        """Let image builds on `core` use the host's cache."""
        keep = 'mkdir -p "$2"; [ "$1" -ef "$2" ] || mount --bind "$1" "$2"; rm -f "$2"/last-number'
        self.run_quietly(
            "sh", "-ec", keep, "sh", str(self._cache / image_builder.PARTS), _PATHS.image_cache_dir
        )

    def build_image(self) -> int:
        """Build an image from Debian packages, which are cached, and return its number. The first is selected."""
        self.mount_build_cache()
        is_first = not self.run_quietly("ls", IMAGES)
        image_builder.build_image(self.narrator, self.core, self._cache, self._debian)
        number = self.find_newest_image()
        if is_first:
            self.run_and_show("standfast", "boot", "image", "use", str(number))
        return number

    def find_newest_image(self) -> int:
        """Return the number of the newest image. Labs that run at the same time draw numbers from one counter."""
        return max(map(int, self.run_quietly("ls", IMAGES).split()))

    def create_cluster_conf(self) -> None:
        """Write a cluster.conf with the machines' BMCs as fence devices, but without nodes yet."""
        self.write_server_file(
            "/etc/cluster/overlay/all/var/www/html/index.html.template", "Hello from $node\n"
        )
        self.run_and_show("ccs_tool", "create", "VMCluster")
        options = ("login=admin", "passwd=secret", "lanplus=1", "cipher=3")
        self.run_and_show("ccs_tool", "addfence", "-C", "ipmi", "fence_ipmilan", *options)
        self.narrator.print_note(
            "Raising post_join_delay, so that a slowly booting emulated node is not fenced."
        )
        self.run_and_show("ccs", "-f", CONF, "--setfencedaemon", f"post_join_delay={BOOT_S}")

    def raise_token_timeout(self, token_ms: int = TOKEN_MS) -> None:
        """Keep the cluster from fencing a node that the emulation has stalled. This delays starts and failovers."""
        self.narrator.print_note(
            "Raising the token timeout, because emulated machines can stall for seconds."
        )
        self.run_and_show("ccs", "-f", CONF, "--settotem", f"token={token_ms}")

    def add_node(self, name: str, *, expect: int | None = 0) -> None:
        """Add a machine as a node, fenced by its BMC. With `expect` None, any exit status is accepted."""
        machine = self.machine(name)
        fence = ("--fence", "ipmi", "--fence-option", f"ipaddr={machine.board.address}")
        words = ("standfast", "boot", "node", "add", name, "--mac", machine.card, *fence)
        self.narrator.run(self.core, *words, expect=expect, limit_s=WAIT_S)

    def machine(self, name: str) -> Hardware:
        """Return the machine of this name."""
        return next(machine for machine in self.lab.rack.machines if machine.name == name)

    def power_on_and_await_join(self, *names: str) -> None:
        """Power on machines through their BMCs, and wait until each has joined a cluster."""
        since = time.time()
        self.run_and_show("standfast", "boot", "node", "on", *names)
        self.await_boots(*names, since=since)

    def await_boots(self, *names: str, since: float) -> None:
        """Wait until the machines have booted after `since` and joined a cluster, printing each boot stage."""
        told: set[tuple[str, str]] = set()

        def joined() -> bool:
            boots = {name: self._find_boot_since(name, since) for name in names}
            for name, boot in boots.items():
                for stage in boot.stages if boot else ():
                    if (name, stage.word) not in told:
                        told.add((name, stage.word))
                        says = STAGES[stage.word] + (f": {stage.text}" if stage.text else "")
                        self.narrator.progress(f"{name} {says} ({stage.uptime_s:.0f} s)")
                    if stage.word == FAILED:
                        raise StandfastError(f"{name} failed to boot: {stage.text}", code="demo-failed")
            return all(boot is not None and boot.last.word == JOINED for boot in boots.values())

        self.wait(f"{', '.join(names)} have booted", joined)

    def await_members(self, *names: str) -> None:
        """Wait until all these machines are in one cluster, as the first of them sees it."""
        self.wait(
            f"{', '.join(names)} are in one cluster",
            lambda: self.fetch_status(names[0]).members >= set(names),
        )

    def show_members(self, on: str, *names: str) -> None:
        """Show clustat on a node, and again once all `names` are members if some were missing.

        Membership is not checked first, because each command takes seconds under emulation.
        """
        said = self.narrator.run(
            self.nodes[on], "clustat", expect=None, limit_s=WAIT_S
        )  # its daemon may be restarting
        rows = [line.split() for line in said.splitlines()]
        if not set(names) <= {row[0] for row in rows if row[2:3] == ["Online,"] and row[-1] == "rgmanager"}:
            self.await_members(on, *names)
            self.narrator.run(self.nodes[on], "clustat", limit_s=WAIT_S)

    def list_boots(self, name: str) -> tuple[BootProgress, ...]:
        """Return the last boots of a machine, as the boot server knows them."""
        said = self.core.run(("cat", f"{_PATHS.boot_progress_dir}/{name}"), timeout_s=WAIT_S).stdout
        return from_json(said, tuple[BootProgress, ...], bytes_max=_BYTES_MAX) if said else ()

    def _find_boot_since(self, name: str, since: float) -> BootProgress | None:
        last = self.list_boots(name)[-1:]
        return last[0] if last and last[0].stages[0].at >= since else None

    def fetch_status(self, on: str) -> ClusterStatus:
        """Return the cluster status as seen by a node."""
        done = self.nodes[on].run(("clustat", "--json"), timeout_s=WAIT_S)
        try:
            return from_json(done.stdout, ClusterStatus, bytes_max=_BYTES_MAX)
        except UnreadableError:
            return ClusterStatus()

    def list_fenced_nodes(self, on: str) -> list[str]:
        """Return the victim of each fencing by an agent. The history also lists nodes that joined late."""
        done = self.nodes[on].run(("standfast", "fence", "history", "--json"), timeout_s=WAIT_S)
        records = from_json(done.stdout, tuple[FenceRecord, ...], bytes_max=_BYTES_MAX)
        return [record.victim for record in records if record.how == "agent"]

    def wait_for_service_response(self, *owners: str) -> str:
        """Wait until the service answers from one of these machines, and return which."""
        answer = ""

        def answers() -> bool:
            nonlocal answer
            answer = request_service_owner(self.core)
            return answer in owners

        self.wait(f"{SERVICE} answers from {' or '.join(owners)}", answers)
        return answer

    def add_service(self, on: str, service: str = _SERVICE_XML) -> None:
        """Add a service, by default the example, to the running cluster from node `on`."""
        node, new = self.nodes[on], f"{CONF}.new"
        text = add_service_to_conf(node.run(("cat", CONF), timeout_s=WAIT_S).stdout, service)
        node.run(("tee", new), text=text, timeout_s=WAIT_S)
        self.narrator.run(node, "cat", new)
        self.narrator.run(node, "ccs_tool", "update", new, limit_s=WAIT_S)

    def run_and_show(self, *words: str) -> str:
        """Run a command on `core`, which has to succeed, and show it."""
        return self.narrator.run(self.core, *words, limit_s=WAIT_S)

    def run_quietly(self, *words: str) -> str:
        """Run a command on `core`, which has to succeed, without showing it."""
        return self.core.run(words, timeout_s=WAIT_S, check=True).stdout

    def write_server_file(self, path: str, text: str) -> None:
        """Write a file on `core`."""
        script = 'mkdir -p "$(dirname "$1")"; cat >"$1"'
        self.core.run(("sh", "-ec", script, "sh", path), text=text, timeout_s=WAIT_S, check=True)

    def wait(self, what: str, true: Callable[[], object], *, pause_s: float = _LOOK_S) -> None:
        """Poll until a condition holds. Raises StandfastError on timeout."""
        wait_until(what, true, timeout_s=WAIT_S, pause_s=pause_s)


def request_service_owner(core: Node) -> str:
    """Request the example service's page and return its last word, the node's name, or "" without a response."""
    ask = "printf 'GET / HTTP/1.0\\r\\n\\r\\n' | timeout 10 busybox nc -w 3 \"$1\" 80"
    response = core.run(("sh", "-c", ask, "sh", ADDRESS), timeout_s=WAIT_S).stdout
    return "".join(response.split()[-1:])


def add_service_to_conf(text: str, service: str = _SERVICE_XML) -> str:
    """Add a service, by default the example, to a cluster.conf and increment its version."""
    head, version, rest = text.partition('config_version="')
    number, quote, rest = rest.partition('"')
    before, resources, after = rest.partition("<resources/>\n")
    return f"{head}{version}{int(number) + 1}{quote}{before}{resources}{service}{after}"
