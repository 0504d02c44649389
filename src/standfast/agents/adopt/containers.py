"""Proposes a service for a running Podman container, from the command that created it.

Source: podman-container-inspect(1).
"""

import os
import shlex
import shutil
from pathlib import Path

from msgspec import Struct

from standfast.agents.adopt.adoption import (
    BYTES_MAX,
    FORMAT,
    AdoptError,
    AdoptionPlan,
    ConfElement,
    NodeRequirements,
    build_create_commands,
    render_element_xml,
)
from standfast.agents.adopt.data_disks import plan_local_data
from standfast.agents.adopt.looking import AdoptOptions
from standfast.agents.adopt.running_server import NODE_LOCAL_DIRECTORIES, is_path_under
from standfast.agents.programs import run_program
from standfast.decoding import UnreadableError, from_json
from standfast.linux.mount_table import list_mounts

_NOT_DATA = (*NODE_LOCAL_DIRECTORIES, "/etc", "/usr")
_OWN_FLAGS = frozenset(("-d", "--detach", "--replace"))  # the agent decides these, and the name


class ContainerMount(Struct, frozen=True, rename={"kind": "Type", "source": "Source", "is_writable": "RW"}):
    """A bind mount or a volume."""

    kind: str
    source: str
    is_writable: bool


class ContainerConfig(Struct, frozen=True, rename="pascal"):
    """How a container was created."""

    create_command: tuple[str, ...] = ()
    cmd: tuple[str, ...] | None = None
    labels: dict[str, str] | None = None


class ContainerState(Struct, frozen=True, rename="pascal"):
    """Whether a container runs."""

    running: bool


class Container(Struct, frozen=True, rename="pascal"):
    """The part of `podman container inspect` that an adoption needs."""

    name: str
    image_name: str
    config: ContainerConfig
    state: ContainerState
    mounts: tuple[ContainerMount, ...] = ()
    pod: str = ""


def find_running_container(name: str) -> Container | None:
    """Return the Podman container with this name if it runs. Raises AdoptError, OperationError."""
    if not shutil.which("podman"):
        return None
    done = run_program(("podman", "container", "inspect", "--", name), package="podman")
    if done.returncode:
        return None
    try:
        containers = from_json(done.stdout, list[Container], bytes_max=BYTES_MAX)
    except UnreadableError as error:
        raise AdoptError(f"the output of podman container inspect cannot be read: {error}") from None
    return next((container for container in containers if container.state.running), None)


def propose_container_service(container: Container, options: AdoptOptions) -> AdoptionPlan:
    """Return the service. Its container gets another name, so that the present one is kept. Raises AdoptError."""
    if unit := (container.config.labels or {}).get("PODMAN_SYSTEMD_UNIT"):
        raise AdoptError(f"{unit} runs this container; adopt that unit, and name its volumes with --data")
    if not options.is_disposable and any(mount.kind == "volume" for mount in container.mounts):
        raise AdoptError(
            f"{container.name} has a volume that Podman manages; run it with --volume /DIRECTORY:/PATH instead"
        )
    run_options, command = split_create_command(container)
    name = options.name or container.name.replace(".", "-")
    data = [
        os.path.realpath(mount.source)
        for mount in container.mounts
        if mount.is_writable and Path(mount.source).is_dir() and not is_path_under(mount.source, *_NOT_DATA)
    ]
    data += map(os.path.realpath, options.data)
    copies = plan_local_data(() if options.is_disposable else data, list_mounts())
    attributes = {
        "name": f"{name}-service",
        "image": container.image_name,
        "run_opts": shlex.join(run_options),
        "run_cmd": shlex.join(command),
        "__independent_subtree": "1",
    }
    address = (ConfElement("ip", {"address": options.address}),) if options.address else ()
    service = ConfElement(
        "service", {"name": name}, (*copies.elements, *address, ConfElement("podman", attributes))
    )
    note = (
        f"The service runs a new container, without the files that {container.name} has written outside its volumes. "
        f"Remove the old one afterwards, with: podman rm {container.name}"
    )
    return AdoptionPlan(
        format=FORMAT,
        server=container.name,
        node=os.uname().nodename,
        name=name,
        service=render_element_xml(service),
        notes=(note, *copies.notes),
        steps=(),
        needs=NodeRequirements(),
        commands=build_create_commands(service),
    )


def split_create_command(container: Container) -> tuple[list[str], list[str]]:
    """Return the options before the image, without those that the agent sets, and the command. Raises AdoptError."""
    words, image = list(container.config.create_command), container.image_name
    spellings = (image, image.removesuffix(":latest"))
    positions = [
        at
        for at, word in enumerate(words)
        if any(name == word or name.endswith(f"/{word}") for name in spellings)
        and tuple(words[at + 1 :]) in ((), container.config.cmd)
    ]
    if words[1:2] not in (["run"], ["create"]) or container.pod or not positions:
        raise AdoptError(
            f'{container.name} is not the result of a plain "podman run"; describe it with: '
            "standfast service create NAME --resource podman image=IMAGE run_opts=OPTIONS"
        )
    given = words[2 : positions[0]]
    options = [
        word
        for before, word in zip(("", *given), given, strict=False)
        if word not in _OWN_FLAGS and "--name" not in (before, word.partition("=")[0])
    ]
    return options, words[positions[0] + 1 :]
