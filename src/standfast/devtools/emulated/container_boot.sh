#!/bin/bash
# The first process of a container machine (container.py): stands in for the firmware and the kernel, and starts systemd.
# usage: container_boot.sh SWITCH_NAMESPACE PORT MAC [SYSFS_FILE TEXT]...
set -eu
switch=$1 port=$2 mac=$3
shift 3
server=10.1.4.1
images=/data/bootserv/img
# Whatever the node runs, it cannot set the host's clock, load modules, create devices or get real-time priority.
confined=(setpriv --bounding-set -sys_time,-sys_module,-sys_rawio,-mknod,-sys_nice,-audit_read,-audit_control,-wake_alarm)

mount -t proc proc /proc
mount -t tmpfs -o mode=755 none /mnt
cd /mnt
ip link add eth0 address "$mac" type veth peer name "$port" netns "$switch"
nsenter --net="/run/netns/$switch" ip link set "$port" master br0 up
ip link set eth0 up

# The firmware retries the network boot indefinitely.
cat >lease.sh <<'END'
#!/bin/sh
[ "$1" != bound ] || ip address replace "$ip/$mask" dev eth0
END
chmod +x lease.sh
until busybox udhcpc -f -q -n -i eth0 -s ./lease.sh -t 2 -T 1 >/dev/null 2>&1 &&
  curl -fs --noproxy '*' -m 5 -o entry "http://$server/ipxe/${mac//:/-}.ipxe"; do
  sleep 1
done
ip address flush dev eth0
sed -n 's/^kernel [^ ]* //p' entry >cmdline
image=$(grep -o 'standfast.image=[0-9]*' cmdline | cut -d = -f 2)

mount_proc() {
  mount -t proc proc "$1/proc"
  mount --bind "$1/proc/sys" "$1/proc/sys"
  mount -o remount,bind,ro "$1/proc/sys"
  mount --bind "$1/proc/sys/net" "$1/proc/sys/net"
  mount -o remount,bind,rw "$1/proc/sys/net"
  [ ! -e "$1/proc/sysrq-trigger" ] || mount --bind /dev/null "$1/proc/sysrq-trigger"
  mount --bind cmdline "$1/proc/cmdline"
}

mount_dev() {
  mount -t tmpfs -o mode=755 none "$1/dev"
  for device in null zero full random urandom tty; do
    touch "$1/dev/$device"
    mount --bind "/dev/$device" "$1/dev/$device"
  done
}

# The image's own first stage, up to its identity, without the steps that need a kernel.
mkdir -p first/{proc,dev,run}
zstd -dc "$images/$image/initrd.img" | (cd first && busybox cpio -id 2>/dev/null)
mount_proc first
mount_dev first
while [ $# -gt 0 ]; do
  mkdir -p "$(dirname "first/sys/$1")"
  echo "$2" >"first/sys/$1"
  shift 2
done
{
  sed -n '/^PAUSE_S=/,/^# --- main/p' first/init
  echo 'load() { :; }; set_clock() { :; }; find_card() { card=eth0; }; say() { echo "standfast: $*"; }'
  sed -n '/^for word in/,/^tell identity/p' first/init
  echo 'tell image; tell root; wait'
} >first/steps
env -i "${confined[@]}" "$(command -v chroot)" first /bin/busybox sh /steps

lower=
for file in $(awk '$1 == "layer" { print $2 }' "$images/$image/manifest"); do
  mount -t squashfs -o ro,loop,X-mount.mkdir "$images/$image/$file" "layers/$file"
  lower=/mnt/layers/$file${lower:+:$lower}
done
mkdir -p changes/upper changes/work root
mount -t overlay -o "lowerdir=$lower,upperdir=/mnt/changes/upper,workdir=/mnt/changes/work" root root
busybox tar -x -f first/identity.tar -C root
[ ! -e root/etc/cluster/overlay-removed ] || while IFS= read -r file; do rm -f "root/$file"; done <root/etc/cluster/overlay-removed

mount_proc root
mount_dev root
mkdir root/dev/pts root/dev/shm
mount -t devpts -o newinstance,ptmxmode=666 devpts root/dev/pts
ln -s pts/ptmx root/dev/ptmx
ln -s /proc/self/fd root/dev/fd
mount -t tmpfs -o mode=1777 none root/dev/shm
mount -t sysfs -o ro sysfs root/sys
mount -t cgroup2 none root/sys/fs/cgroup
cat /proc/sys/kernel/random/uuid >boot_id
mount --bind boot_id root/proc/sys/kernel/random/boot_id
mount -t tmpfs -o mode=755 none root/run
cp -r first/run/. root/run
mount --bind -o X-mount.mkdir changes root/run/standfast-root/changes
for unit in chrony standfast-devices systemd-modules-load systemd-sysctl; do # these need a kernel of their own
  ln -sf /dev/null "root/etc/systemd/system/$unit.service"
done

echo "standfast: systemd takes over"
cd root
mkdir .host
pivot_root . .host
hash -r
umount --lazy /.host
rmdir /.host
mount --make-rshared /
exec env -i container=standfast PATH=/usr/sbin:/usr/bin:/sbin:/bin "${confined[@]}" \
  /lib/systemd/systemd --log-target=journal </dev/null >/dev/null 2>&1
