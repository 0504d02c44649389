#!/bin/sh
# mmdebstrap hook: prepares the root directory before it is packed, and removes what must differ between nodes.
# base.py takes its results out of /boot.
set -eu
root="$1"
rm -f "$root"/etc/ssh/ssh_host_* "$root"/etc/hostname "$root"/etc/resolv.conf "$root"/var/lib/dbus/machine-id \
  "$root"/etc/corosync/corosync.conf "$root"/etc/apt/apt.conf.d/99mmdebstrap \
  "$root"/etc/dpkg/dpkg.cfg.d/99mmdebstrap "$root"/var/lib/systemd/random-seed "$root"/etc/motd "$root"/vmlinuz* "$root"/initrd.img*
# Each node generates Debian's default key at boot, so the links that packages have made to it stay.
find "$root"/etc/ssl/private -type f -delete
: >"$root"/etc/machine-id
: >"$root"/etc/fstab
printf '127.0.0.1 localhost\n::1 localhost\n' >"$root"/etc/hosts
find "$root"/var/cache/debconf -type f ! -name 'config.dat' ! -name 'templates.dat' -delete
# A server may lack the permission to create its log file, so the files are only emptied.
find "$root"/var/log -type f -exec truncate --size=0 {} +
# The groups of the operators and of applications, as Standfast's package creates them.
for group in standfast standfast-services standfast-locks; do chroot "$root" groupadd --force --system "$group"; done

# Debian enables every server that it installs, but only the cluster may start one. Units of early boot (LVM,
# multipath), timers and Unix sockets stay enabled: they are not servers that a client can reach.
chroot "$root" sh -eu <<'END'
cd /etc/systemd/system
for link in multi-user.target.wants/* sockets.target.wants/*; do
  [ -L "$link" ] || continue # disabled together with another unit
  unit="${link##*/}"
  case "$unit" in
    ssh.service | chrony.service | remote-fs.target) continue ;;
    *.socket) grep -Eq '^Listen(Stream|Datagram)=[^/@%]' "$link" || continue ;;
  esac
  systemctl --quiet disable "$unit"
  echo "$unit"
done >/boot/disabled-units
for link in /etc/rc2.d/S*; do
  name="${link#/etc/rc2.d/S??}"
  [ -L "$link" ] && [ ! -e "/lib/systemd/system/$name.service" ] || continue
  update-rc.d "$name" disable >&2
  echo "$name.service"
done >>/boot/disabled-units
END

# The programs of the first boot stage, with their libraries at the same paths.
chroot "$root" sh -eu <<'END'
mkdir -p /boot/first/bin
cp /bin/busybox /usr/bin/openssl /boot/first/bin
for file in $(ldd /usr/bin/openssl | sed -n 's/^[^/]*\(\/[^ ]*\) (0x.*$/\1/p'); do cp -L --parents "$file" /boot/first; done
END
