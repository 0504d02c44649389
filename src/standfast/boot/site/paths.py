"""The boot server's paths: settings next to cluster.conf, and keys and secrets that only root can read.

Pure. What the boot loaders and nodes fetch lies where the settings say (boot/site/settings.py).
"""

from msgspec import Struct

from standfast.wire.paths import BOOT_SETTINGS_PATH, paths_under


class BootPaths(Struct, frozen=True, kw_only=True):
    """Absolute paths of a boot server."""

    prefix: str  # "" for the machine itself
    settings: str  # boot.toml
    cluster_conf: str
    additions: str  # directory of the administrator's *.conf files for dnsmasq
    overlays: str  # directory with the overlays `all`, `group/NAME` and `node/NAME`
    image_scripts: str  # directory of the *.sh files that run in each new image
    journals: str  # directory of the nodes' journals
    state_dir: str
    run_dir: str

    @property
    def site_key(self) -> str:
        """The private key that signs images and identities."""
        return f"{self.state_dir}/site.key"

    @property
    def site_public_key(self) -> str:
        """The site's public key, which is built into each image's initramfs."""
        return f"{self.state_dir}/site.pub"

    @property
    def ssh_key(self) -> str:
        """The private key by which the boot server logs in to its nodes; `.pub` is its public half."""
        return f"{self.state_dir}/ssh"

    @property
    def image_cache_dir(self) -> str:
        """The image build cache directory."""
        return f"{self.state_dir}/image-parts"

    @property
    def machine_secrets_dir(self) -> str:
        """The directory with the secret of each node's machine."""
        return f"{self.state_dir}/machines"

    @property
    def host_keys(self) -> str:
        """The directory with a directory for each node: the SSH host keys that it has at every boot."""
        return f"{self.state_dir}/host-keys"

    @property
    def known_hosts(self) -> str:
        """The nodes' public host keys, for the boot server's SSH logins."""
        return f"{self.state_dir}/known_hosts"

    @property
    def admission_tokens_dir(self) -> str:
        """The directory of unused one-time admission tokens."""
        return f"{self.state_dir}/admissions"

    @property
    def identity_digests_dir(self) -> str:
        """The directory with the digest of each node's last identity."""
        return f"{self.state_dir}/sealed"

    @property
    def last_active_conf(self) -> str:
        """The last cluster.conf that is known to have been active."""
        return f"{self.state_dir}/last-in-force.conf"

    @property
    def decisions(self) -> str:
        """The operators' permanent decisions, as the running cluster last reported them."""
        return f"{self.state_dir}/decisions.json"

    @property
    def kept_files_dir(self) -> str:
        """The directory with the files that each node keeps, as it last reported them."""
        return f"{self.state_dir}/kept"

    @property
    def applied_overlays_dir(self) -> str:
        """The directory with an archive of each node's overlay, as of the last command that applied the settings."""
        return f"{self.state_dir}/overlays"

    @property
    def applied_conf(self) -> str:
        """The cluster.conf that the identities contain. The server's own may have an unfinished edit."""
        return f"{self.identity_digests_dir}/.cluster.conf"

    @property
    def secret_marks_dir(self) -> str:
        """The directory with an empty file for each node whose machine has a secret instead of serial numbers."""
        return f"{self.state_dir}/has-secret"

    @property
    def account_ids(self) -> str:
        """The IDs of all users and groups that an image has ever had."""
        return f"{self.state_dir}/account-ids.json"

    @property
    def boot_progress_dir(self) -> str:
        """The directory of the nodes' boot progress reports."""
        return f"{self.state_dir}/stages"

    @property
    def connections_dir(self) -> str:
        """The directory with the state of the server's connection to each node."""
        return f"{self.run_dir}/connections"

    @property
    def last_reboot(self) -> str:
        """The node and the image of the reboot that `standfast boot rollout` has started last."""
        return f"{self.run_dir}/last-reboot"


def boot_paths_under(prefix: str) -> BootPaths:
    """Return the paths below `prefix`; "" is the machine itself."""
    root = prefix.rstrip("/")
    return BootPaths(
        prefix=root,
        settings=f"{root}/{BOOT_SETTINGS_PATH}",
        cluster_conf=paths_under(prefix).cluster_conf,
        additions=f"{root}/etc/cluster/dnsmasq.d",
        overlays=f"{root}/etc/cluster/overlay",
        image_scripts=f"{root}/etc/cluster/image.d",
        journals=f"{root}/var/log/journal/standfast-nodes",
        run_dir=f"{paths_under(prefix).run_dir}/boot",
        state_dir=f"{paths_under(prefix).state_dir}/boot",
    )
