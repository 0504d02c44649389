"""Checks that a diskless node's boot server has the active cluster.conf and could boot the node again."""

from collections.abc import Iterator
lazy from urllib.request import urlopen

from msgspec import Struct

from standfast.cli.doctor.findings import Finding, Grade

ANSWER_S_MAX = 3.0
ANSWER_BYTES_MAX = 64
PAGE = "cluster-version"  # which a boot server writes


class BootServerStatus(Struct, frozen=True, kw_only=True):
    """The status of this machine's boot server. If it is unreachable, `version` is None and `refusal` says why."""

    url: str
    version: int | None = None
    refusal: str = ""


def fetch_boot_server_status(command_line: str) -> BootServerStatus | None:
    """Ask the boot server that the kernel's command line names; None where this machine has none."""
    words = (word.partition("=") for word in command_line.split())
    url = next((value for key, _, value in words if key == "standfast.boot"), "")
    if not url.startswith("http://"):
        return None
    try:
        with urlopen(f"{url}/{PAGE}", timeout=ANSWER_S_MAX) as answer:  # the address begins with http
            return BootServerStatus(url=url, version=int(answer.read(ANSWER_BYTES_MAX)))
    except (OSError, ValueError) as failure:
        return BootServerStatus(url=url, refusal=str(failure))


def check_boot_server(server: BootServerStatus, running: int | None) -> Iterator[Finding]:
    """Yield one finding about the boot server. `running` is the active version, or None if unknown."""
    subject = "boot server"
    if server.version is None:
        what = (
            f"{server.url} does not answer ({server.refusal}): this node keeps running, but could not boot "
            "again"
        )
        yield Finding(
            Grade.WARNING, subject, what, "start the boot server, or run there: standfast boot check"
        )
    elif running is not None and server.version < running:
        what = (
            f"it has version {server.version} of cluster.conf, but {running} is active: a cold start would "
            f"revert to {server.version}"
        )
        yield Finding(
            Grade.WARNING, subject, what, "check the log on the boot server: journalctl -u standfast-boot"
        )
    else:
        yield Finding(Grade.OK, subject, f"{server.url} would boot this node with the active cluster.conf")
