"""Checks the images, volumes and networks of containers and virtual machines."""

import math
import re
import shlex
import shutil
from collections.abc import Iterator, Sequence
from itertools import pairwise
from pathlib import Path
from xml.etree import ElementTree

from standfast.agents.guests.guest_definition import UPDATE_REMEDY, describe_outdated_image, parse_disks
from standfast.agents.guests.libvirt_guest import build_virsh_command, find_definition_file
from standfast.agents.network.kernel_interfaces import interfaces
from standfast.agents.readiness.inspection import Inspection
from standfast.agents.readiness.programs import require_program, run_query
from standfast.agents.readiness.servers import require_server_program
from standfast.agents.readiness.storage import DEVICE_PROVIDERS
from standfast.wire.guest_disks import merge_disk_history

_BUILTIN_NETWORKS = frozenset(("bridge", "default", "host", "none", "pasta", "private", "slirp4netns"))
_LIBVIRT_SOCKETS = tuple(
    f"{name}-ro.socket" for name in ("libvirtd", "virtqemud", "virtxend", "virtnetworkd")
)
_MIB = {"KiB": 1 / 1024, "MiB": 1, "M": 1, "GiB": 1024, "G": 1024}
# The options of `run` that also determine which image is pulled, and how.
_PULL_OPTIONS = frozenset(
    ("--arch", "--authfile", "--cert-dir", "--creds", "--decryption-key", "--os", "--platform", "--variant")
)
_NOT_DATA = tuple(
    f"/{name}/"
    for name in ("dev", "etc", "proc", "run", "sys", "tmp", "usr", "var/cache", "var/log", "var/run")
)
_VOLUMES = {"docker": "/var/lib/docker/volumes", "podman": "/var/lib/containers/storage/volumes"}
_QEMU_DEFINITIONS = "/etc/libvirt/qemu"


def check_container(check: Inspection) -> None:
    """Check a `podman` or `docker` resource."""
    engine, words = check.resource.type, shlex.split(check.get("run_opts"))
    if not require_server_program(check, engine):
        return
    options = [*pairwise(words), *(word.partition("=")[::2] for word in words)]
    is_inactive = engine == "docker" and check.batch.look_up(_would_activate_daemon, "docker.socket")
    if is_inactive:
        check.report_unknown("the image cannot be checked without starting Docker")
    elif "--rootfs" not in words:
        _require_image(check, engine, check.get("image"), options)
    if check.is_running_elsewhere and not is_inactive:
        name, running = (
            check.get("name"),
            check.batch.look_up(run_query, (engine, "ps", "--format", "{{.Names}}")),
        )
        if name in running.stdout.split():
            check.report_duplicate(f'the container "{name}"', f"{engine} stop {shlex.quote(name)}")
    for source in list_writable_volumes(words):
        path = _locate_volume(engine, source)
        if not check.batch.find_cluster_mount(path) and not Path(path).is_file():
            check.require_data_to_follow(path)
    for option, value in options:
        source, colon, _ = value.partition(":")
        if option in {"-v", "--volume"} and colon and source.startswith("/") and engine == "podman":
            check.require_path(source)  # Docker creates it
        elif (
            option == "--mount"
            and "type=bind" in value
            and (found := re.search(r"\b(?:src|source)=(/[^,]*)", value))
        ):
            check.require_path(found[1])
        elif option in {"--device", "--env-file"} and source.startswith("/"):
            check.require_path(source)
        elif option in {"-p", "--publish"} and (found := re.fullmatch(r"(?:(.+):)?(\d+):\d+(/tcp)?", value)):
            check.require_port(found[2], (found[1] or "0.0.0.0").strip("[]"))
        elif (
            option in {"--net", "--network"}
            and re.fullmatch(r"\w[\w.-]*", value)
            and value not in _BUILTIN_NETWORKS
            and not is_inactive
        ):
            done = check.batch.look_up(run_query, (engine, "network", "inspect", value))
            if re.search("not found|no such network", done.stderr, re.IGNORECASE):
                check.report_fault(f'{engine} has no network "{value}"', "create it", check.find_provider())


def list_writable_volumes(words: Sequence[str]) -> Iterator[str]:
    """Yield the directory or the volume name of each mount in the options of `run` that may hold a container's data."""
    for option, value in (*pairwise(words), *(word.partition("=")[::2] for word in words)):
        source, flags = "", []
        if option in {"-v", "--volume"} and ":" in value:
            source, _, *rest = value.split(":")
            flags = ",".join(rest).split(",")
        elif option == "--mount":
            flags = value.split(",")
            source = next(
                (flag.partition("=")[2] for flag in flags if flag.startswith(("src=", "source="))), ""
            )
        is_read_only = any(re.fullmatch(r"(ro|readonly)(=(true|1))?|O|type=image", flag) for flag in flags)
        if (
            source
            and not is_read_only
            and not f"{source.rstrip('/')}/".startswith(_NOT_DATA)
            and source != "/"
        ):
            yield source


def _locate_volume(engine: str, source: str) -> str:
    """Return the directory of a bind mount, or of a named volume with the engine's default storage."""
    return source if "/" in source else f"{_VOLUMES[engine]}/{source}"


def _would_activate_daemon(*sockets: str) -> bool:
    """Return whether a connection to one of these socket units would make systemd start its daemon."""
    words = ("systemctl", "show", "--value", "--property=SubState", *sockets)
    return bool(shutil.which("systemctl")) and "listening" in run_query(words).stdout.split()


def _require_image(check: Inspection, engine: str, image: str, options: list[tuple[str, str]]) -> None:
    if any(map(check.defer_if_mounted, ("/var/lib/containers/storage", "/var/lib/docker"))):
        return
    done = check.batch.look_up(run_query, (engine, "image", "inspect", "--format", "{{.Id}}", image))
    if not done.returncode:
        return
    if "connect to the docker" in done.stderr.lower():
        check.report_fault("Docker is not running", "run: systemctl start docker", check.find_provider())
    elif not re.search("image not known|no such image", done.stderr, re.IGNORECASE):
        check.report_unknown(f'{engine} cannot inspect the image "{image}"')
    elif ("--pull", "never") in options or not _has_registry(engine, image):
        check.report_fault(
            f'the image "{image}" is missing', f"load it with: {engine} load", check.find_provider()
        )
    elif not check.batch.request.pulls_images:
        check.report_missing_image(f'the image "{image}" has not been pulled yet')
    elif run_query((engine, "pull", "--quiet", *_list_pull_options(options), image)).returncode:
        remedy = f"see why with: {engine} pull {shlex.quote(image)}"
        check.report_fault(f'the image "{image}" cannot be pulled', remedy, check.find_provider())


def _list_pull_options(options: list[tuple[str, str]]) -> list[str]:
    return [
        f"{option}={value}"
        for option, value in options
        if (option in _PULL_OPTIONS and value) or (option, value) == ("--tls-verify", "false")
    ]


def _has_registry(engine: str, image: str) -> bool:
    """Return whether an image can be pulled from somewhere. Source: containers-registries.conf(5)."""
    if image.startswith("localhost/"):
        return False
    if engine == "docker" or re.match(r"[^/]*[.:][^/]*/", image):
        return True
    files = (
        Path("/etc/containers/registries.conf"),
        *Path("/etc/containers/registries.conf.d").glob("*.conf"),
    )
    name = re.escape(re.split("[:@]", image)[0])
    setting = re.compile(rf'(?m)^\s*("?{name}"?|(unqualified-search-)?registries)\s*=')
    return any(setting.search(file.read_text(errors="replace")) for file in files if file.is_file())


def check_virtual_machine(check: Inspection) -> None:
    """Check a guest's definition, and the emulator, disks and networks that it names."""
    places = filter(None, (check.get("xmlfile"), *check.get("path").split(":")))
    if not require_server_program(check, "vm"):
        return
    env, name = check.build_agent_environment(), check.resource.name
    uri = build_virsh_command(env)[-1]
    is_inactive = uri.endswith(":///system") and check.batch.look_up(
        _would_activate_daemon, *_LIBVIRT_SOCKETS
    )
    if (
        check.is_running_elsewhere and ":///" in uri and not is_inactive
    ):  # all nodes see a remote hypervisor's guests
        active = check.batch.look_up(run_query, build_virsh_command(env, "--readonly", "list", "--name"))
        if name in map(str.strip, active.stdout.splitlines()):
            check.report_duplicate(f'the guest "{name}"', f"virsh destroy {shlex.quote(name)}")
    running = _fetch_running_definition(check) if check.is_running_here and not is_inactive else None
    if running is not None:
        _record_hardware(check, running)
    if any(map(check.defer_if_mounted, places)):
        return
    if check.get("xmlfile") and not check.require_file(check.get("xmlfile")):
        return
    if is_inactive:
        _check_guest_without_libvirt(check, find_definition_file(env), uri)
        return
    networks = check.batch.look_up(run_query, build_virsh_command(env, "--readonly", "net-list", "--name"))
    if "failed to connect to the hypervisor" in networks.stderr:
        check.report_fault("libvirt does not answer", "see: systemctl status libvirtd", check.find_provider())
        return
    if file := find_definition_file(env):
        definition = Path(file).read_text(errors="replace")
    elif running is not None and _is_transient(check):
        remedy = (
            f"copy its file to {check.get('path')}" if check.get("path") else "define it with: virsh define"
        )
        check.report_fault(f'the guest "{name}" runs without a definition', remedy, check.find_provider())
        return
    else:
        done = run_query(build_virsh_command(env, "--readonly", "dumpxml", "--inactive", name))
        if "failed to get domain" in done.stderr:
            check.report_fault(
                f'libvirt has no guest "{name}"', "define it with: virsh define", check.find_provider()
            )
            return
        definition = done.stdout
    _check_definition(
        check, definition, None if networks.returncode else networks.stdout.splitlines(), running
    )


def _is_transient(check: Inspection) -> bool:
    """Return whether libvirt forgets the guest when it stops. Until then, `dumpxml --inactive` still shows it."""
    words = build_virsh_command(
        check.build_agent_environment(), "--readonly", "list", "--transient", "--name"
    )
    return check.resource.name in map(str.strip, check.batch.look_up(run_query, words).stdout.splitlines())


def _fetch_running_definition(check: Inspection) -> ElementTree.Element | None:
    words = build_virsh_command(check.build_agent_environment(), "--readonly", "dumpxml", check.resource.name)
    try:
        return ElementTree.fromstring(run_query(words).stdout)
    except ElementTree.ParseError:
        return None


def _record_hardware(check: Inspection, domain: ElementTree.Element) -> None:
    """Record for comparison the parts of a definition that stay the same when libvirt expands it."""
    parts: dict[str, object] = {
        "disk list": [(image.target, image.source) for image in parse_disks(domain).current],
        "network interface count": len(domain.findall("devices/interface")),
        "CPU count": domain.findtext("vcpu", "1").strip(),
    }
    memory = domain.find("memory")
    # libvirt rounds the size up, and derives it from the NUMA cells if there are any.
    if (
        memory is not None
        and domain.find("cpu/numa") is None
        and (unit := _MIB.get(memory.get("unit", "KiB")))
    ):
        parts["memory size"] = math.ceil(int(memory.text or 0) * unit)
    for part, value in parts.items():
        check.record_digest(f"the {part} in the definition of {check.resource.name}", str(value).encode())


def _check_guest_without_libvirt(check: Inspection, file: str, uri: str) -> None:
    """Check a guest from its own definition file, or else from the one that libvirt has stored."""
    if not file and not uri.startswith("qemu"):
        check.report_unknown("the guest cannot be checked without starting libvirt")
        return
    file = file or f"{_QEMU_DEFINITIONS}/{check.resource.name}.xml"
    if check.require_path(file, "define the guest with: virsh define"):
        _check_definition(check, Path(file).read_text(errors="replace"), None)


def _check_definition(
    check: Inspection, definition: str, networks: list[str] | None, running: ElementTree.Element | None = None
) -> None:
    """Check a guest's XML, given libvirt's active networks if they are known, and the guest if it runs here."""
    try:
        domain = ElementTree.fromstring(definition)
    except ElementTree.ParseError:
        check.report_unknown(f'libvirt does not show the definition of "{check.resource.name}"')
        return
    if not check.service.is_active_here:
        _record_hardware(check, domain)
    known = check.service.disks
    if running is not None:  # it may have changed since the last monitor
        seen = parse_disks(running)
        earlier = next((disks for disks in known if disks.guest == seen.guest), seen)
        known = (merge_disk_history(earlier, seen),)
    if cause := describe_outdated_image(domain, known):
        check.report_fault(cause, UPDATE_REMEDY)
    if domain.get("type") in {"kvm", "qemu"}:
        _check_guest_devices(check, domain, networks)


def _check_guest_devices(check: Inspection, domain: ElementTree.Element, networks: list[str] | None) -> None:
    if domain.get("type") == "kvm":
        check.require_path("/dev/kvm", "enable hardware virtualization")
    if emulator := domain.findtext("devices/emulator"):
        require_program(check, emulator)
    hook = "libvirt's hook" if any(Path("/etc/libvirt/hooks").glob("qemu*")) else ""
    provider = hook or check.find_provider(*DEVICE_PROVIDERS)
    sources = (
        element
        for element in domain.iterfind("devices/disk/source")
        if element.get("startupPolicy") != "optional"
    )
    boot_files = (domain.findtext(f"os/{name}") for name in ("kernel", "initrd", "loader"))
    for path in filter(None, (*(source.get("file") or source.get("dev") for source in sources), *boot_files)):
        if not check.defer_if_mounted(path) and not Path(path).exists():
            check.report_fault(f"{path} is missing", "connect or mount the guest's storage", provider)
    for source in domain.iterfind("devices/interface/source"):
        if network := source.get("network"):
            if networks is None:
                check.report_unknown(f'the network "{network}" cannot be checked while libvirt is inactive')
            elif network not in map(str.strip, networks):
                remedy = f"run: virsh net-start {shlex.quote(network)}"
                check.report_fault(
                    f'the libvirt network "{network}" is not active', remedy, check.find_provider()
                )
        elif (bridge := source.get("bridge")) and all(
            interface.name != bridge for interface in check.batch.look_up(interfaces)
        ):
            check.report_fault(
                f'the bridge "{bridge}" is missing', "configure it", hook or check.find_provider()
            )
