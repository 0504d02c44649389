"""The distributions for which there are packages, and what they have themselves.

Source: packages.debian.org, packages.ubuntu.com, and the package lists of RHEL 9 and 10.
"""

from enum import StrEnum

from msgspec import Struct

MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
"""Debian's name of each architecture, and the name that the kernel, RPM and wheels use."""


class Form(StrEnum):
    """The kind of a package."""

    DEB = "deb"
    RPM = "rpm"


class Target(Struct, frozen=True, kw_only=True):
    """A distribution. `provided`: Python packages that it has new enough, by the name of its own package.

    `suffix` is the end of the package's version: packages of a newer distribution count as newer.
    """

    name: str
    form: Form
    suffix: str
    python: str
    needs: tuple[str, ...]
    provided: dict[str, str] = {}
    zsh: str = "usr/share/zsh/vendor-completions"
    architecture: str = "amd64"

    @property
    def machine(self) -> str:
        """The architecture as `uname -m` prints it."""
        return MACHINES[self.architecture]


_DEBIAN = ("libc6 (>= 2.34)", "corosync (>= 3.0)", "iproute2", "systemd")
_RHEL = ("corosync >= 3.0", "iproute", "systemd")

TARGETS = (
    Target(
        name="debian12",
        form=Form.DEB,
        suffix="1~deb12",
        python="3.11",
        needs=("python3 (>= 3.11)", "python3 (<< 3.12)", *_DEBIAN),
        provided={"jeepney": "python3-jeepney (>= 0.8)"},
    ),
    Target(
        name="ubuntu24.04",
        form=Form.DEB,
        suffix="1~ubuntu24.04",
        python="3.12",
        needs=("python3 (>= 3.12)", "python3 (<< 3.13)", *_DEBIAN),
        provided={"jeepney": "python3-jeepney (>= 0.8)"},
    ),
    Target(
        name="debian13",
        form=Form.DEB,
        suffix="1~deb13",
        python="3.13",
        needs=("python3 (>= 3.13)", "python3 (<< 3.14)", *_DEBIAN),
        provided={
            "jeepney": "python3-jeepney (>= 0.8)",
            "lxml": "python3-lxml (>= 5.3)",
            "tomlkit": "python3-tomlkit (>= 0.13)",
        },
    ),
    Target(
        name="ubuntu26.04",
        form=Form.DEB,
        suffix="1~ubuntu26.04",
        python="3.14",
        needs=("python3 (>= 3.14)", "python3 (<< 3.15)", *_DEBIAN),
        provided={"jeepney": "python3-jeepney (>= 0.8)"},
    ),
    Target(
        name="el9",
        form=Form.RPM,
        suffix="1.el9",
        python="3.12",  # since RHEL 9.4
        needs=("python3.12", *_RHEL),
        zsh="usr/share/zsh/site-functions",
    ),
    Target(
        name="el10",
        form=Form.RPM,
        suffix="1.el10",
        python="3.12",
        needs=("python3 >= 3.12", "python3 < 3.13", *_RHEL),
        zsh="usr/share/zsh/site-functions",
    ),
)
