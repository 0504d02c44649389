# Runs before removal, but not on upgrade: relocates this node's services and leaves the cluster.
if [ -S /run/standfast/control.sock ] && ! /usr/lib/standfast/bin/standfast node stop --no-check; then
  echo 'standfast: this node cannot leave its cluster, so nothing was removed.' >&2
  exit 1
fi
if [ -d /run/systemd/system ]; then
  systemctl --quiet stop standfastd.service @UNITS@ || true
fi
# "standfast boot apply" writes a boot server's units and its NFS export again.
for unit in /etc/systemd/system/standfast-boot.service /etc/systemd/system/standfast-boot-*.service; do
  head -n 1 "$unit" 2>/dev/null | grep -q '^# Written by standfast boot' || continue
  [ ! -d /run/systemd/system ] || systemctl --quiet stop "${unit##*/}" || true
  rm -f "$unit" "/etc/systemd/system/multi-user.target.wants/${unit##*/}"
done
if [ -e /etc/exports.d/standfast-boot.exports ]; then
  rm /etc/exports.d/standfast-boot.exports
  exportfs -ra || true
fi
# With the generated file, corosync would join the cluster at the next boot, and vote without a daemon.
conf=/etc/corosync/corosync.conf
if head -n 1 "$conf" 2>/dev/null | grep -q '^# Written by Standfast '; then
  [ ! -d /run/systemd/system ] || systemctl --quiet stop corosync.service || true
  if [ -f "$conf.before-standfast" ]; then
    chmod --reference="$conf" "$conf.before-standfast"
    mv "$conf.before-standfast" "$conf"
  else
    rm "$conf"
  fi
fi
for guard in /etc/systemd/system/*.d/standfast-guard.conf; do # systemd may start the cluster's units again
  rm -f "$guard" "${guard%/*}/standfast-replica.conf"
  rmdir "${guard%/*}" 2>/dev/null || true
done
systemctl --quiet --no-reload disable standfastd.service @UNITS@ @TEMPLATES@ || true
@UNCOMPILE@
@UNLINK@
