"""The Debian packages of an image, and what of them a node without disks does not need.

Pure.
"""

from collections.abc import Iterable, Mapping

KERNEL = "linux-image-amd64"

# Packages needed for booting, membership, fencing and administration.
NODE_PACKAGES = (
    *("systemd-sysv", "udev", "dbus", "kmod", "netbase", "busybox-static", "openssl"),
    *("corosync", "fence-agents", "ipmitool", "iproute2", "iputils-arping", "iputils-ping", "procps"),
    *("openssh-server", "chrony", "nfs-common", "systemd-journal-remote", "curl", "less", "python3"),
    *("nano", "vim-tiny", "ca-certificates", "tzdata"),
)
PACKAGES = (*NODE_PACKAGES, "apache2")

# Cloud SDKs (up to 1 GB each) that fence-agents pulls in. They are removed unless the site lists them.
CLOUD_LIBRARIES: Mapping[str, tuple[str, ...]] = {
    "python3-azure": ("azure",),
    "python3-boto3": ("boto3", "botocore", "s3transfer"),
    "python3-googleapi": ("googleapiclient", "apiclient"),
    "python3-oauth2client": ("oauth2client", "sqlalchemy"),
}

# dpkg matches the path in the package, which is the first in Debian 12 and the second in Debian 13.
_MODULE_HOMES = ("/lib/modules", "/usr/lib/modules")
# Kernel modules that no server without a screen and disks of its own needs.
_MODULES = (
    *("sound", "drivers/gpu", "drivers/media", "drivers/staging", "drivers/iio", "drivers/infiniband/hw/qib"),
    *(
        "drivers/net/wireless",
        "drivers/bluetooth",
        "net/bluetooth",
        "net/mac80211",
        "net/wireless",
        "drivers/isdn",
    ),
    *(
        "drivers/input/joystick",
        "drivers/input/touchscreen",
        "drivers/input/tablet",
        "drivers/comedi",
        "drivers/nfc",
    ),
    *(
        "drivers/leds",
        "drivers/hwmon/pmbus",
        "drivers/power/supply",
        "drivers/usb/gadget",
        "drivers/net/wwan",
    ),
    *("drivers/mtd", "drivers/firewire", "drivers/pcmcia", "drivers/platform/x86", "drivers/thunderbolt"),
    *(
        "drivers/net/can",
        "drivers/net/hamradio",
        "drivers/net/ieee802154",
        "drivers/net/arcnet",
        "drivers/w1",
    ),
)
_DIRECTORIES = (
    *("/usr/share/man", "/usr/share/doc", "/usr/share/locale", "/usr/share/info", "/usr/share/lintian"),
    *("/usr/share/bash-completion", "/usr/share/zsh"),
)


def list_packages_to_install(own: Iterable[str]) -> tuple[str, ...]:
    """Return the names for apt; a kernel among a site's own packages takes the place of the usual one."""
    own = tuple(own)
    kernel = () if any(name.startswith("linux-image-") for name in own) else (KERNEL,)
    return tuple(dict.fromkeys((*PACKAGES, *kernel, *own)))


def list_excluded_paths() -> tuple[str, ...]:
    """Return the paths, as patterns of dpkg, that are not unpacked."""
    return (
        *(f"{directory}/*" for directory in _DIRECTORIES),
        *(f"{home}/*/kernel/{directory}/*" for home in _MODULE_HOMES for directory in _MODULES),
        "/etc/kernel/postinst.d/initramfs-tools",  # the first stage is our own
    )


def list_pruned_directories(own: Iterable[str]) -> tuple[str, ...]:
    """Return the directories to delete after installation, which needs them."""
    own = frozenset(own)
    libraries = (
        directory
        for name, directories in CLOUD_LIBRARIES.items()
        if name not in own
        for directory in directories
    )
    sources = (
        "usr/share/initramfs-tools",
        "usr/lib/udev/hwdb.d",
    )  # inputs that are not needed at run time
    return (*sources, *(f"usr/lib/python3/dist-packages/{directory}" for directory in libraries))
