"""The systemd units that are enabled or masked on a diskless node, so that the cluster starts quickly.

Pure. Source: systemd.unit(5), systemd.generator(7), systemd.resource-control(5), systemd-udev-trigger.service(8),
journald.conf(5), systemd.mount(5), tmpfiles.d(5), make-ssl-cert(8).
"""

ETC = "etc/systemd"
_LOCAL_UNITS = "usr/local/lib/systemd/system"  # an entry in /etc/fstab overrides a mount unit here
NOWHERE = "/dev/null"  # a link to it masks a unit, a .wants entry or a generator

_LOG = """\
# The journal is in memory, and the boot server's copy outlives the node.
[Journal]
Storage=volatile
RuntimeMaxUse=32M
"""
_LIMITS = """\
# Allow for slow boots when many machines start at once.
[Manager]
DefaultTimeoutStartSec=5min
DefaultDeviceTimeoutSec=5min
"""
_DEVICES = """\
# As systemd-udev-trigger.service, but nothing waits for it: the first stage has brought up what the system needs.
[Unit]
Description=Detect the remaining hardware
DefaultDependencies=no
Wants=systemd-udevd.service
After=systemd-udevd.service

[Service]
Type=oneshot
RemainAfterExit=yes
# Of the terminals only those that may be real, and nothing that has neither a driver nor a file.
ExecStart=-udevadm trigger --action=add --prioritized-subsystem=block,net,input \\
    --subsystem-nomatch=tty --subsystem-nomatch=vc --subsystem-nomatch=mem --subsystem-nomatch=memory --subsystem-nomatch=bdi
ExecStart=-udevadm trigger --action=add --sysname-match=ttyS* --sysname-match=hvc*
"""
_LATER = """\
# While the system starts, this has only what processor time the cluster leaves.
[Service]
StartupCPUWeight=idle
"""
_PREPARING = """\
# Comes after standfast.conf and does the same, without the command in between, which would start Python twice.
[Service]
ExecStartPre=
ExecStartPre=/bin/sh -c 'test ! -e /etc/cluster/cluster.conf || \
exec /opt/standfast/bin/python3 -m standfast.node.startstop.start_command --prepare 2>&1'
"""
_STAGES = """\
[Unit]
Description=Report boot progress to the boot server
After=standfastd.service
StartLimitIntervalSec=0

[Service]
Type=exec
ExecStart=/bin/sh /usr/local/lib/standfast/tell_stages.sh
# The daemon may restart while this node joins.
Restart=on-failure
RestartSec=5
"""
_UPLOADS = """\
# The boot server may be down for a long time, so keep retrying.
[Unit]
StartLimitIntervalSec=0
[Service]
Restart=always
RestartSec=20
"""
_LOG_FILE_SYSTEM = """\
# Logs have a limit of their own, so they can neither exhaust the memory nor fill the file system of cluster.conf.
[Unit]
Description=Log files in memory
Wants=standfast-log-files.service standfast-trim-logs.timer

[Mount]
What=logs
Where=/var/log
Type=tmpfs
Options=size=64M,mode=755,nosuid,nodev
"""
_LOG_FILES = """\
[Unit]
Description=Create the log directories and files of the image's packages
DefaultDependencies=no
After=var-log.mount
Before=systemd-tmpfiles-setup.service sysinit.target

[Service]
Type=oneshot
RemainAfterExit=yes
PrivateMounts=yes
# A bind mount of / shows the directory that the mount on /var/log hides.
ExecStart=/bin/sh -c 'mount --bind / /mnt && tar -c -C /mnt/var/log . | tar -x --skip-old-files -C /var/log'
"""
_TRIM_LOGS = """\
[Unit]
Description=Empty the largest log files if /var/log is more than half full

[Service]
Type=oneshot
ExecStart=/bin/sh /usr/local/lib/standfast/trim_logs.sh /var/log
Nice=10
# Otherwise the journal gets three lines for every run.
LogLevelMax=notice
SyslogLevel=notice
"""
_TRIM_LOGS_TIMER = """\
[Timer]
OnActiveSec=30
OnUnitActiveSec=30
AccuracySec=1
"""
_DEFAULT_CERTIFICATE = """\
# Any host can read an image, so the build deletes this key. PostgreSQL and other servers do not start without it.
[Unit]
Description=Generate this node's default TLS certificate
ConditionPathExists=/usr/sbin/make-ssl-cert
ConditionPathExists=!/etc/ssl/private/ssl-cert-snakeoil.key
DefaultDependencies=no
After=sysinit.target
Before=basic.target

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/usr/sbin/make-ssl-cert generate-default-snakeoil
"""
_ASSET_TAGS = """\
# An asset tag may be the machine's secret, and the kernel lets every user read it.
z /sys/devices/virtual/dmi/id/*_asset_tag 0400
"""
FILES = {
    "etc/tmpfiles.d/standfast-secret.conf": _ASSET_TAGS,
    # A node has its own keys from its boot server; without them, there is nothing to start.
    f"{ETC}/system/ssh.service.d/standfast.conf": "[Unit]\nConditionPathExistsGlob=/etc/ssh/ssh_host_*_key\n",
    f"{ETC}/system/systemd-journal-upload.service.d/standfast.conf": _UPLOADS,
    **{
        f"{ETC}/system/{unit}.service.d/later.conf": _LATER
        for unit in ("systemd-journal-upload", "systemd-udevd", "standfast-devices")
    },
    f"{ETC}/system/corosync.service.d/straight.conf": _PREPARING,
    f"{ETC}/journald.conf.d/standfast.conf": _LOG,
    f"{ETC}/system.conf.d/standfast.conf": _LIMITS,
    f"{ETC}/system/standfast-devices.service": _DEVICES,
    f"{ETC}/system/standfast-stages.service": _STAGES,
    f"{_LOCAL_UNITS}/var-log.mount": _LOG_FILE_SYSTEM,
    f"{ETC}/system/standfast-log-files.service": _LOG_FILES,
    f"{ETC}/system/standfast-trim-logs.service": _TRIM_LOGS,
    f"{ETC}/system/standfast-trim-logs.timer": _TRIM_LOGS_TIMER,
    f"{ETC}/system/standfast-default-certificate.service": _DEFAULT_CERTIFICATE,
}
WANTED = {
    "local-fs.target.wants/var-log.mount": f"/{_LOCAL_UNITS}",
    "basic.target.wants/standfast-default-certificate.service": f"/{ETC}/system",
    "multi-user.target.wants/standfastd.service": f"/{ETC}/system",
    "multi-user.target.wants/standfast-devices.service": f"/{ETC}/system",
    "multi-user.target.wants/standfast-stages.service": f"/{ETC}/system",
    "multi-user.target.wants/systemd-journal-upload.service": "/lib/systemd/system",
}
"""The links that start units at each boot, each with the directory of its unit."""

# Not needed at boot, but they can still be started manually.
_NOT_AT_BOOT = {
    "sysinit.target.wants": (
        "cryptsetup.target dev-hugepages.mount dev-mqueue.mount integritysetup.target "
        "proc-sys-fs-binfmt_misc.automount sys-fs-fuse-connections.mount sys-kernel-config.mount sys-kernel-debug.mount "
        "sys-kernel-tracing.mount systemd-ask-password-console.path systemd-binfmt.service systemd-firstboot.service "
        "systemd-journal-flush.service systemd-machine-id-commit.service systemd-pcrphase-sysinit.service "
        "systemd-pcrphase.service systemd-pstore.service systemd-random-seed.service systemd-repart.service "
        "systemd-sysusers.service systemd-udev-trigger.service systemd-update-utmp.service veritysetup.target"
    ),
    "multi-user.target.wants": "systemd-ask-password-wall.path systemd-update-utmp-runlevel.service remote-fs.target",
}
_GENERATORS = (
    "systemd-cryptsetup-generator systemd-gpt-auto-generator systemd-hibernate-resume-generator "
    "systemd-integritysetup-generator systemd-rc-local-generator systemd-run-generator "
    "systemd-system-update-generator systemd-veritysetup-generator"
)
_UNITS = (
    "modprobe@drm.service apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer fstrim.timer "
    "tmp.mount"  # in Debian 13, /tmp could otherwise use another half of the memory
)


def list_masked_paths() -> tuple[str, ...]:
    """Return the paths of the links to NOWHERE."""
    return (
        *(
            f"{ETC}/system/{directory}/{unit}"
            for directory, units in _NOT_AT_BOOT.items()
            for unit in units.split()
        ),
        *(f"{ETC}/system-generators/{generator}" for generator in _GENERATORS.split()),
        *(f"{ETC}/system/{unit}" for unit in _UNITS.split()),
    )
