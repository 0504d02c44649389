#!/bin/sh
# Boots a machine with this system's own systemd as its first process, in namespaces; booted.py says more.
# usage: booted.sh FOLDER NAME PATH...   FOLDER/disk keeps what it writes; the PATHs are shown to it, read only unless they end in a slash
# To be run in mount and cgroup namespaces of its own. It says "ready" when its network can be connected, and boots with the next line that it reads.
set -eu
folder=$1 name=$2
shift 2

if [ -z "${STANDFAST_INSIDE:-}" ]; then
  # systemd wants a hierarchy of control groups to itself: a branch of this machine's.
  home=$folder/groups
  group=$home/standfast-$name-$$
  mkdir -p "$home"
  mount -t cgroup2 none "$home"
  for old in "$home"/standfast-*-[0-9]*; do # of runs that were killed; their processes may still be exiting
    [ ! -d "$old" ] || [ -e "/proc/${old##*-}/exe" ] || find "$old" -depth -type d -exec rmdir {} + 2>/dev/null || true
  done
  mkdir "$group"
  echo $$ >"$group/cgroup.procs"
  [ ! -e "$folder/system.img" ] || mount -o loop,X-mount.mkdir "$folder/system.img" "$folder/system"
  status=0
  STANDFAST_INSIDE=1 setpriv --pdeathsig KILL unshare --mount --pid --fork --uts --ipc --net --cgroup --kill-child \
    "$0" "$folder" "$name" "$@" || status=$?
  echo $$ >"$home/cgroup.procs"
  find "$group" -depth -type d -exec rmdir {} +
  exit "$status"
fi

root=$folder/root
lower=/ upper=$folder
[ ! -e "$folder/system.img" ] || lower=$folder/disk:/ upper=$folder/system
mkdir -p "$upper/disk" "$upper/work" "$root"
mount -t overlay -o "lowerdir=$lower,upperdir=$upper/disk,workdir=$upper/work" overlay "$root"
mount -t proc proc "$root/proc"
mount -t tmpfs -o mode=755 none "$root/run"
mount -t tmpfs -o mode=1777 none "$root/tmp"
mount -t tmpfs -o mode=755 none "$root/dev"
for device in null zero full random urandom tty; do
  touch "$root/dev/$device"
  mount --bind "/dev/$device" "$root/dev/$device"
done
mkdir "$root/dev/pts" "$root/dev/shm"
mount -t devpts -o newinstance,ptmxmode=666 devpts "$root/dev/pts"
ln -s pts/ptmx "$root/dev/ptmx"
ln -s /proc/self/fd "$root/dev/fd"
mount -t tmpfs -o mode=1777 none "$root/dev/shm"
mount -t sysfs -o ro sysfs "$root/sys"
mount -t cgroup2 none "$root/sys/fs/cgroup"

# Of the kernel's settings, only those of its own network are this machine's.
mount --bind "$root/proc/sys" "$root/proc/sys"
mount -o remount,bind,ro "$root/proc/sys"
mount --bind "$root/proc/sys/net" "$root/proc/sys/net" && mount -o remount,bind,rw "$root/proc/sys/net"
[ ! -e "$root/proc/sysrq-trigger" ] || mount --bind /dev/null "$root/proc/sysrq-trigger"
cat /proc/sys/kernel/random/uuid >"$root/run/boot_id"
mount --bind "$root/run/boot_id" "$root/proc/sys/kernel/random/boot_id"

for path in "$@"; do
  mkdir -p "$root$path"
  mount --bind "$path" "$root$path"
  [ "$path" != "${path%/}" ] || mount -o remount,bind,ro "$root$path"
done

hostname "$name"
ip link set lo up
echo ready
read -r _
if [ -e "$folder/system.img" ]; then # containers and mount propagation do not work in a chroot
  cd "$root"
  mkdir -p .host
  pivot_root . .host
  umount --lazy /.host
  mount --make-rshared /
  root=/
fi
exec env -i container=standfast PATH=/usr/sbin:/usr/bin:/sbin:/bin \
  chroot "$root" /lib/systemd/systemd --unit=multi-user.target --log-target=journal </dev/null >/dev/null 2>&1
