#!/bin/sh
# Tells the boot server how far this node's boot is, as its first stage did. Nothing waits for it.
for word in $(cat /proc/cmdline); do
  case "$word" in
    standfast.boot=*) server="${word#*=}" ;;
    standfast.node=*) node="${word#*=}" ;;
    standfast.image=*) image="${word#*=}" ;;
  esac
done
host="${server#*://}"

tell() {
  busybox timeout 5 busybox wget -q -O /dev/null "http://${host%%[:/]*}:16853/stage?stage=$1&uptime=$up&image=$image&node=$node"
}

read -r up _ </proc/uptime
tell started
cman_tool wait -q || exit
# Until it has this report, the boot server does not ask the node for its configuration.
read -r up _ </proc/uptime
until tell joined; do sleep 5; done
