"""This machine's Linux distribution, and how to install a missing package on it.

Callers name packages as Debian does. Source: os-release(5); Red Hat, "Considerations in adopting RHEL 10".
"""

import platform
from collections.abc import Mapping

from msgspec import Struct

_RED_HAT_NAMES = {
    "apache2": "httpd",
    "bind9": "bind",
    "bind9-dnsutils": "bind-utils",
    "bind9-utils": "bind",
    "dash": "bash",
    "dbus": "dbus-tools",
    "dlm-controld": "dlm",
    "fence-agents": "fence-agents-all",
    "iproute2": "iproute",
    "libvirt-clients": "libvirt-client",
    "mariadb-client": "mariadb",
    "mount": "util-linux",
    "multipath-tools": "device-mapper-multipath",
    "nfs-common": "nfs-utils",
    "nfs-kernel-server": "nfs-utils",
    "open-iscsi": "iscsi-initiator-utils",
    "openssh-client": "openssh-clients",
    "postgresql": "postgresql-server",
    "postgresql-common": "postgresql-server",
    "redis-server": "redis",
    "redis-tools": "redis",
    "slapd": "openldap-servers",
    "snmp": "net-snmp-utils",
    "targetcli-fb": "targetcli",
    "tomcat10": "tomcat",
    "valkey-server": "valkey",
}
_OTHER_REPOSITORIES = {  # of packages that RHEL does not ship, by Debian's name
    "docker.io": ("docker-ce", "Docker's repository"),
    "drbd-utils": ("drbd9x-utils", "ELRepo"),
    "nfs-ganesha": ("nfs-ganesha", "the CentOS Storage SIG"),
    "slapd": ("openldap-servers", "EPEL"),
}
_DLM_PACKAGES = frozenset({"dlm-controld", "gfs2-utils"})
_RHEL_WITHOUT_DLM = 10  # the first release without the Resilient Storage Add-On


class Distribution(Struct, frozen=True):
    """A Linux distribution. `installer` is "apt-get", "dnf", or "" if it is not known."""

    installer: str
    rhel_major: int = 0  # of RHEL and its rebuilds; 0 for all others

    @property
    def has_dlm(self) -> bool:
        """Whether the distribution ships DLM and GFS2."""
        return self.rhel_major < _RHEL_WITHOUT_DLM


DEBIAN = Distribution("apt-get")


def identify_distribution(os_release: Mapping[str, str]) -> Distribution:
    """Return the distribution that the variables of an os-release file describe."""
    family = {os_release.get("ID", ""), *os_release.get("ID_LIKE", "").split()}
    if family & {"debian", "ubuntu"}:
        return DEBIAN
    major = os_release.get("VERSION_ID", "").partition(".")[0]
    if family & {"rhel", "centos", "ol"} and major.isdecimal() and len(major) <= 2:
        return Distribution("dnf", int(major))
    return Distribution("dnf" if family & {"rhel", "centos", "fedora"} else "")


def read_distribution() -> Distribution:
    """Return this machine's distribution, according to /etc/os-release."""
    try:
        return identify_distribution(platform.freedesktop_os_release())
    except OSError, ValueError:
        return Distribution("")


def suggest_install(packages: str, lead: str = "", distribution: Distribution | None = None) -> str:
    """Return the remedy for missing packages, given by their Debian names and separated by spaces.

    The remedy is `lead` followed by a command, or a sentence without `lead` if no command can install them.
    `distribution` defaults to this machine's.
    """
    distribution = distribution or read_distribution()
    names = packages.split()
    if not distribution.installer:
        return f"install this distribution's equivalent of the Debian package {' and '.join(names)}"
    if not distribution.has_dlm and not _DLM_PACKAGES.isdisjoint(names):
        return f"DLM and GFS2 are not available on RHEL {distribution.rhel_major}; use RHEL 9 or Debian"
    if distribution.installer == "dnf":
        return lead + _build_dnf_command(names, distribution.rhel_major)
    return f"{lead}apt-get install {packages}"


def _build_dnf_command(debian_names: list[str], rhel_major: int) -> str:
    renamed = _RED_HAT_NAMES | (
        dict.fromkeys(("redis-server", "redis-tools"), "valkey") if rhel_major >= 10 else {}
    )
    foreign = {
        name: _OTHER_REPOSITORIES[name] for name in debian_names if rhel_major and name in _OTHER_REPOSITORIES
    }
    names = (foreign[name][0] if name in foreign else renamed.get(name, name) for name in debian_names)
    sources = "".join(f" (from {repository})" for _, repository in foreign.values())
    return f"dnf install {' '.join(dict.fromkeys(names))}{sources}"
