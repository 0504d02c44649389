#!/bin/busybox sh
# The first stage of a boot from the network: it brings up the card, fetches the image and this node's identity, checks that
# both are from the boot server whose key is in here, and hands over to systemd.
# It runs in busybox, as the kernel's first process, which may get words that some loader has added to the command line.
# udhcpc runs it again with what has happened, and the lease in the environment.

if [ $$ -ne 1 ]; then
  [ "$1" != bound ] ||
    echo "address='$ip/${mask:-24}' router='${router%% *}' called='$hostname' broadcast='$broadcast'" >/lease
  exit
fi

PAUSE_S=60         # delay before rebooting after a fatal error
CARD_S=15          # longest time for a card to appear
CLOCK_S=5          # a clock that differs less from the boot server's is left alone
SECRET_LENGTH=20   # fewer characters are not a secret
SERVICE_PORT=16853
ROOM=/run/standfast-root # what the root is made of; visible in the running system
export PATH=/bin OPENSSL_CONF=/dev/null

# --- messages ----------------------------------------------------------------------------------------------------

say() {
  read -r up _ </proc/uptime
  echo "[$up] $*" >>/run/first-stage.log
  for console in $consoles; do echo "standfast: [$up s] $*" >"/dev/$console"; done
}

# tell STAGE [TEXT]: report progress to the boot server in the background.
tell() {
  [ -n "$address" ] || return
  read -r up _ </proc/uptime
  what="stage=$1&uptime=$up&image=$image&node=$name"
  [ -z "$2" ] || what="$what&text=$(echo -n "$2" | tr -c 'A-Za-z0-9.:/_;,()-' '+')"
  timeout 5 wget -q -O /dev/null "http://$host:$SERVICE_PORT/stage?$what" 2>/dev/null &
}

# give_up TEXT: report a fatal error and reboot, in case the image has been fixed by then.
give_up() {
  say "$*"
  tell failed "$*"
  say "rebooting in $PAUSE_S s"
  sleep $PAUSE_S
  reboot -f
}

# --- the network -------------------------------------------------------------------------------------------------

load() { modprobe -q -a "$@" 2>/dev/null; }

drivers() {
  cat /sys/bus/pci/devices/*/modalias /sys/bus/virtio/devices/*/modalias /sys/bus/vmbus/devices/*/modalias \
    /sys/bus/usb/devices/*/modalias /sys/bus/xen/devices/*/modalias 2>/dev/null | sort -u
}

# Sets card to the name of the card that the machine booted from, or of any where the loader did not say which.
find_card() {
  for directory in /sys/class/net/*; do
    [ "${directory##*/}" != lo ] && [ -e "$directory/device" ] || continue
    read -r found <"$directory/address"
    if [ -z "$mac" ] || [ "$found" = "$mac" ]; then
      card="${directory##*/}"
      return 0
    fi
  done
  return 1
}

unknown_cards() {
  for directory in /sys/bus/pci/devices/*; do
    read -r class <"$directory/class"
    case "$class" in 0x02*) ;; *) continue ;; esac
    [ -e "$directory/driver" ] && continue
    read -r vendor <"$directory/vendor"
    read -r device <"$directory/device"
    echo -n " ${vendor#0x}:${device#0x}"
  done
}

network() {
  load $(cat /softdeps) $(drivers) # busybox's modprobe does not read modules.softdep
  load $modules $(drivers) # devices that the first drivers have found
  tries=0
  until find_card; do
    tries=$((tries + 1))
    if [ $tries -gt $((CARD_S * 10)) ]; then
      cards="$(unknown_cards)"
      [ -z "$cards" ] || give_up "no driver for the network card$cards; add its kernel module to modules in boot.toml, or its firmware to packages, then build a new image"
      give_up "there is no network card ${mac:-at all}; check the firmware settings"
    fi
    usleep 100000
  done
  ip link set lo up
  why="$(ip link set "$card" up 2>&1)" ||
    give_up "the card ${mac:-$card} cannot be started (${why##*: }); it may lack its firmware: add that to packages in boot.toml, such as firmware-bnx2, then build a new image"
  wait_s=2
  until udhcpc -f -q -n -i "$card" -s /init -t 8 -T 1 -A 1 >/dev/null 2>&1 && [ -s /lease ]; do
    read -r carrier <"/sys/class/net/$card/carrier" 2>/dev/null
    if [ "$carrier" = 1 ]; then
      say "no address from the network for ${mac:-$card}; is the machine in the boot server's table, and is the server running? Retrying"
    else
      say "the card ${mac:-$card} has no link; check its cable and the switch. Retrying"
    fi
    pause
  done
  . /lease
  ip addr add "$address" broadcast "${broadcast:-+}" dev "$card"
  [ -z "$router" ] || ip route add default via "$router" 2>/dev/null
  name="${name:-$called}"
  hostname "$name"
}

# Waits longer each time: 2, 4, 8 ... 60 s.
pause() {
  sleep "$wait_s"
  wait_s=$((wait_s * 2))
  [ $wait_s -le 60 ] || wait_s=60
}

# fetch URL FILE [SECONDS]: until it is here; an answer that takes longer is no answer.
fetch() {
  wait_s=2
  until why="$(timeout "${3:-20}" wget -q -O "$2" "$1" 2>&1)"; do
    why="${why#wget: }"
    say "cannot fetch $1: ${why:-no answer}; retrying in $wait_s s"
    pause
  done
}

# --- trust -------------------------------------------------------------------------------------------------------

is_signed() { openssl dgst -sha256 -verify /site.pub -signature "$1.sig" "$1" >/dev/null 2>&1; }

# digest KIND FILE
digest() {
  sum="$(openssl dgst -r "-$1" "$2")"
  echo "${sum%% *}"
}

# What the system, corosync and an idle daemon need. With less, the kernel kills corosync, which locks its memory.
PROGRAMS_MB=224

# need_memory KB WHAT REMEDY
need_memory() {
  free="$(awk '/^MemAvailable/ { print $2 }' /proc/meminfo)"
  [ "$free" -gt $(($1 + PROGRAMS_MB * 1024)) ] ||
    give_up "$2 needs $(($1 / 1024)) MB of memory and the cluster software $PROGRAMS_MB MB, but only $((free / 1024)) MB are free; $3"
}

# The layers of the root, each checked against the signed list of the image's files.
fetch_image() {
  fetch "$server/img/$image/manifest" /manifest
  fetch "$server/img/$image/manifest.sig" /manifest.sig
  is_signed /manifest ||
    give_up "image $image on $host is not signed by the boot server that made this first stage; another server answers, or its files were changed: run on the boot server: standfast boot image verify $image"
  grep -qx "number $image" /manifest ||
    give_up "$host sent a different image instead of image $image; run on the boot server: standfast boot image verify $image"
  need=0
  while read -r kind _ size _; do
    [ "$kind" != layer ] || need=$((need + size / 1024))
  done </manifest
  need_memory $need "image $image" "add memory, or use an NFS root"
  mkdir -p $ROOM/image
  mount -t tmpfs -o "size=$((need + 1024))k,mode=755" image $ROOM/image
  say "fetching image $image from $host ($((need / 1024)) MB)"
  lower=
  while read -r kind file size sum; do
    [ "$kind" = layer ] || continue
    fetch "$server/img/$image/$file" "$ROOM/image/$file" $((60 + size / 500000))
    [ "$(stat -c %s "$ROOM/image/$file")" = "$size" ] && [ "$(digest blake2b512 "$ROOM/image/$file")" = "$sum" ] ||
      give_up "$file of image $image is damaged or was changed; run on the boot server: standfast boot image verify $image"
    mkdir -p "$ROOM/${file%.*}"
    mount -t squashfs -o ro,loop "$ROOM/image/$file" "$ROOM/${file%.*}" || give_up "$file of image $image cannot be mounted; build a new image"
    lower="$ROOM/${file%.*}${lower:+:$lower}"
  done </manifest
}

mount_nfs() {
  load nfsv4 nfs
  directory="${nfs#*:}"
  mkdir -p $ROOM/shared
  say "the root is $directory of ${nfs%%:*}, by NFS"
  wait_s=2
  until why="$(mount -t nfs4 -o "ro,hard,vers=4.1,addr=${nfs%%:*},clientaddr=${address%/*}" "$nfs" $ROOM/shared 2>&1)"; do
    say "cannot mount $nfs: ${why##*: }; retrying in $wait_s s"
    pause
  done
  lower=$ROOM/shared
  [ ! -e $ROOM/shared/boot/kept.squashfs ] || keep $ROOM/shared/boot/kept.squashfs
}

# keep LAYER: what the cluster needs is in memory, and the server is asked only for the contents of other files.
keep() {
  need=$(($(stat -c %s "$1") / 1024))
  need_memory $need "the resident layer of image $image" "add memory"
  mkdir -p $ROOM/image $ROOM/kept
  mount -t tmpfs -o "size=$((need + 1024))k,mode=755" image $ROOM/image
  cp "$1" $ROOM/image/kept.squashfs && mount -t squashfs -o ro,loop $ROOM/image/kept.squashfs $ROOM/kept ||
    give_up "boot/kept.squashfs in $nfs cannot be used; build a new image, or remove that file: nodes then hang whenever their server is down"
  say "$((need / 1024)) MB of it are kept in memory"
  lower=$ROOM/kept:$lower
  top=kept-root
}

# --- who this machine is -----------------------------------------------------------------------------------------

# Prints the digest of a secret that was given to this machine, or else of its serial numbers, which are not secret.
machine_secret() {
  load qemu_fw_cfg
  given="$(grep -a -o 'standfast:[!-~]*' /sys/firmware/dmi/tables/DMI 2>/dev/null | head -n 1)"
  [ -n "$given" ] || given="$(cat /sys/firmware/qemu_fw_cfg/by_name/opt/standfast/secret/raw 2>/dev/null)"
  mkdir -p $ROOM
  random="${given#standfast:}"
  [ ${#random} -lt $SECRET_LENGTH ] || touch $ROOM/has-secret
  if [ -z "$given" ]; then
    for number in product_uuid product_serial board_serial chassis_serial chassis_asset_tag; do
      given="$given$number=$(cat /sys/class/dmi/id/$number 2>/dev/null)
"
    done
  fi
  sum="$(echo -n "$given" | sha256sum)"
  echo -n "${sum%% *}"
}

# Unpacks the identity into a directory; fails where this machine's secret does not open it.
open_identity() {
  openssl enc -d -aes-256-ctr -pbkdf2 -iter 100000 -md sha512 -pass file:/secret -in /identity/sealed 2>/dev/null | gunzip -c >/identity.tar 2>/dev/null &&
    tar -t -f /identity.tar >/dev/null 2>&1
}

# set_clock HEADERS: to the boot server's time, before anything runs that tells or counts by it. The rest is chrony's.
set_clock() {
  case "$1" in *"Date: "*" GMT"*) told="${1#*Date: }" ;; *) return ;; esac
  theirs="$(date -u -D '%a, %d %b %Y %H:%M:%S' -d "${told%% GMT*}" +%s)" || return
  off=$((theirs - $(date +%s)))
  [ "${off#-}" -gt $CLOCK_S ] || return
  date -s "@$theirs" >/dev/null && say "the clock was off by ${off#-} s, and is set to that of $host"
}

fetch_identity() {
  mkdir -p /identity
  wait_s=2
  until why="$(timeout 20 wget -q -S -O /identity/all "$server/identity/$name" 2>&1)"; do
    case "$why" in
      *" 403 "*) give_up "$host refuses the identity of $name to ${address%/*}; run there: standfast boot apply" ;;
      *" 404 "*) give_up "$host has no identity for $name, since its machine is not admitted; run there: standfast boot node admit $name" ;;
    esac
    why="${why##*wget: }"
    say "cannot fetch the identity of $name from $host: ${why:-no answer}; retrying in $wait_s s"
    pause
  done
  set_clock "$why"
  tar -x -f /identity/all -C /identity 2>/dev/null && is_signed /identity/statement ||
    give_up "the identity of $name on $host is not signed by the boot server that made this image; another server answers, or its files were changed: run there: standfast boot apply"
  grep -qx "node $name" /identity/statement ||
    give_up "$host sent the identity of another machine, not that of $name; run there: standfast boot apply"
  grep -qx "sha512 $(digest sha512 /identity/sealed)" /identity/statement ||
    give_up "the identity of $name is damaged; run on $host: standfast boot apply"
}

# Gives the boot server this machine's secret, with the one-time token.
ask_admission() {
  say "this machine asks $host to be admitted as $name"
  kind=serial-numbers
  [ ! -e $ROOM/has-secret ] || kind=secret
  body="node $name
token $token
kind $kind
secret $(echo -n "$(cat /secret) $token" | openssl pkeyutl -encrypt -pubin -inkey /site.pub -pkeyopt rsa_padding_mode:oaep -pkeyopt rsa_oaep_md:sha256 | base64 -w 0)"
  wait_s=2
  while :; do
    printf 'POST /admit HTTP/1.0\r\nContent-Length: %s\r\n\r\n%s' ${#body} "$body" |
      nc -w 10 "$host" $SERVICE_PORT >/answer 2>/dev/null
    answer="$(tail -n 1 /answer | tr -d '\r')"
    [ "$answer" != admitted ] || break
    [ -z "$answer" ] || give_up "$host does not admit this machine: $answer"
    say "the admission service at $host:$SERVICE_PORT does not respond; run there: standfast boot apply. Retrying in $wait_s s"
    pause
  done
}

identity() {
  machine_secret >/secret
  # The boot server answers only ports that need root. busybox cannot choose one, so the kernel is left no other choice.
  echo 600 >/proc/sys/net/ipv4/ip_unprivileged_port_start
  echo 600 1023 >/proc/sys/net/ipv4/ip_local_port_range
  [ -z "$token" ] || ask_admission
  fetch_identity
  echo 32768 60999 >/proc/sys/net/ipv4/ip_local_port_range
  echo 1024 >/proc/sys/net/ipv4/ip_unprivileged_port_start
  open_identity ||
    give_up "the identity of $name was made for other hardware; if this is the right machine, run on $host: standfast boot node admit $name"
}

# --- main --------------------------------------------------------------------------------------------------------

/bin/busybox mkdir -p /proc /sys /run # without /proc, a shell of busybox finds no other program of it
/bin/busybox mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
mount -t tmpfs -o size=20%,mode=755,nosuid,nodev run /run
read -r consoles </sys/class/tty/console/active

for word in $(cat /proc/cmdline); do
  case "$word" in
    standfast.boot=*) server="${word#*=}" ;;
    standfast.node=*) name="${word#*=}" ;;
    standfast.image=*) image="${word#*=}" ;;
    standfast.admit=*) token="${word#*=}" ;;
    standfast.root=nfs:*) nfs="${word#*=nfs:}" ;;
    standfast.room=*) room="${word#*=}" ;;
    BOOTIF=*) mac="$(echo "${word#*=}" | tr 'A-F-' 'a-f:')" ;;
  esac
done
[ ${#mac} -le 17 ] || mac="${mac#*:}" # without the card's kind
host="${server#*://}"
host="${host%%[:/]*}"
read -r modules </modules

say "image ${image:-(none)}: bringing up the network"
[ -n "$server" ] && [ -n "$image" ] ||
  give_up "the boot loader gave no standfast.boot= and standfast.image=; run on the boot server: standfast boot apply"
load overlay loop squashfs
network
say "this is ${name:-a machine without a name}, $address"
[ -n "$name" ] || give_up "the DHCP server gave ${mac:-this machine} an address, but no name; run on the boot server: standfast boot apply"
tell first
identity
tell identity
if [ -n "$nfs" ]; then mount_nfs; else fetch_image; fi
tell image

mkdir -p $ROOM/changes /layers /root
# Written files may use half of the memory that the image leaves; programs need the rest.
[ -n "$room" ] || room="$(awk '/^MemAvailable/ { printf "%dk", $2 / 2 }' /proc/meminfo)"
mount -t tmpfs -o "size=$room,mode=755" changes $ROOM/changes
mkdir $ROOM/changes/upper $ROOM/changes/work
mount -t overlay -o "lowerdir=$lower,upperdir=$ROOM/changes/upper,workdir=$ROOM/changes/work${top:+,metacopy=on}" root /layers &&
  mount -o bind "/layers/$top" /root && umount /layers ||
  give_up "cannot mount the root file system; see the kernel messages above"
tar -x -f /identity.tar -C /root || give_up "the identity of $name cannot be unpacked; is there enough memory?"
[ ! -e /root/etc/cluster/overlay-removed ] || while IFS= read -r file; do rm -f "/root/$file"; done </root/etc/cluster/overlay-removed
say "systemd takes over"
tell root && wait $! # switch_root would remove wget before it has started
for directory in dev run sys proc; do /bin/busybox mount -o move "/$directory" "/root/$directory"; done
exec /bin/busybox switch_root /root /sbin/init
