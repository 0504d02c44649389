"""The two package formats, and what each requires of a distribution."""

from enum import StrEnum

from msgspec import Struct

REVISION = "1"  # follows the release in a package's version
MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
"""Debian's name of each architecture, and the name that the kernel, RPM and wheels use."""


class Form(StrEnum):
    """The kind of a package."""

    DEB = "deb"
    RPM = "rpm"


class Target(Struct, frozen=True, kw_only=True):
    """A family of distributions, and an architecture."""

    form: Form
    needs: tuple[str, ...]
    trust_store: dict[str, str]  # the system's locations of OpenSSL's cert.pem and certs
    client_sites: tuple[str, ...]  # the directories below /usr/lib in which the system's Pythons find modules
    zsh: str = "usr/share/zsh/vendor-completions"
    architecture: str = "amd64"

    @property
    def machine(self) -> str:
        """The architecture as `uname -m` prints it."""
        return MACHINES[self.architecture]


TARGETS = (
    Target(
        form=Form.DEB,
        needs=(
            *("libc6 (>= 2.34)", "libgcc-s1", "ca-certificates", "tzdata"),
            *("corosync (>= 3.0)", "iproute2", "systemd"),
        ),
        trust_store={"cert.pem": "/etc/ssl/certs/ca-certificates.crt", "certs": "/etc/ssl/certs"},
        client_sites=("python3/dist-packages",),
    ),
    Target(
        form=Form.RPM,
        needs=(
            "glibc >= 2.34",
            "libgcc_s.so.1()(64bit)",
            "ca-certificates",
            "tzdata",
            "corosync >= 3.0",
            "iproute",
            "systemd",
        ),
        trust_store={"cert.pem": "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"},
        client_sites=("python3.9/site-packages", "python3.12/site-packages"),
        zsh="usr/share/zsh/site-functions",
    ),
)
