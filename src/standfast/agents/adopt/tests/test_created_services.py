"""The commands and resources with which an adoption creates its service."""

import shlex

import pytest

from standfast.agents.adopt.adoption import AdoptError, ConfElement, build_create_commands
from standfast.agents.adopt.containers import Container, ContainerConfig, ContainerState, split_create_command
from standfast.agents.adopt.data_disks import plan_local_data
from standfast.linux.mount_table import Mount


def make_container(line, cmd=("httpd-foreground",)):
    config = ContainerConfig(create_command=tuple(shlex.split(line)), cmd=cmd)
    return Container("httpd", "docker.io/library/httpd:latest", config, ContainerState(running=True))


@pytest.mark.parametrize(
    ("line", "cmd", "options", "command"),
    [
        ("podman run -d --name httpd -p 80:80 httpd", ("serve",), ["-p", "80:80"], []),
        (
            "podman run --name=x -e 'A=b c' library/httpd:latest sh -c x",
            ("sh", "-c", "x"),
            ["-e", "A=b c"],
            ["sh", "-c", "x"],
        ),
        (
            "podman run --hostname httpd httpd httpd -X",
            ("httpd", "-X"),
            ["--hostname", "httpd"],
            ["httpd", "-X"],
        ),
        ("podman run httpd httpd", ("httpd",), [], ["httpd"]),
    ],
)
def test_container_keeps_its_options_and_command(line, cmd, options, command):
    assert split_create_command(make_container(line, cmd)) == (options, command)


@pytest.mark.parametrize("line", ["", "podman kube play httpd", "podman run 5e1ec7ed"])
def test_container_that_cannot_be_described_is_refused(line):
    with pytest.raises(AdoptError, match="standfast service create"):
        split_create_command(make_container(line))


def test_only_local_directories_are_copied():
    table = [
        Mount(id=point, device=point, root="/", point=point, kind=kind, source="", options=frozenset())
        for point, kind in (("/", "ext4"), ("/srv/media", "nfs4"))
    ]
    plan = plan_local_data(["/var/lib/shop", "/var/lib/shop/uploads", "/srv/media/shop"], table)
    assert plan.elements == (ConfElement("directory", {"path": "/var/lib/shop"}),)
    with pytest.raises(AdoptError, match="which the system needs"):
        plan_local_data(["/var"], table)


def test_service_with_nested_resources_starts_only_when_it_is_complete():
    disk = ConfElement("fs", {"name": "inner", "options": ""})
    check = ConfElement("action", {"name": "status", "depth": "0", "interval": "10s"})
    resources = (
        ConfElement("bind-mount", {"name": "data"}, (disk,)),
        ConfElement("nginx", {"name": "web"}, (check,)),
    )
    assert list(
        map(shlex.join, build_create_commands(ConfElement("service", {"name": "web"}, resources)))
    ) == [
        "service create web autostart=0 --resource bind-mount name=data --resource nginx name=web monitor.0.interval=10s",
        "resource add web fs name=inner --parent bind-mount:data",
        "service set web autostart=",
    ]
