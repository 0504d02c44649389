# Runs after the new files are installed and the old ones removed. Does not start anything that was stopped.
systemd-sysusers standfast.conf || true
@UNLINK@
for agent in @AGENTS@; do # links that no package owns: another one, or an administrator, may have a file of that name
  [ -e "/usr/share/cluster/$agent.sh" ] || ln -s /usr/lib/standfast/agent "/usr/share/cluster/$agent.sh" || true
done
# Pacemaker's package has this file too, and may replace a link that no package owns. The daemon does not use the link.
[ -e /usr/sbin/fence_watchdog ] || ln -s /usr/lib/standfast/bin/fence_watchdog /usr/sbin/fence_watchdog || true
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
  # logind reads the shutdown delay at startup. Restart it unless the delay is already at least 15 minutes.
  waits=$(busctl --auto-start=no get-property org.freedesktop.login1 /org/freedesktop/login1 org.freedesktop.login1.Manager \
    InhibitDelayMaxUSec 2>/dev/null) || waits=0
  [ "${waits#t }" -ge 900000000 ] 2>/dev/null || systemctl try-restart systemd-logind.service || true
fi
if [ "$(readlink /usr/local/bin/standfastd)" = /opt/standfast/bin/standfastd ]; then
  echo 'standfast: the installation in /opt/standfast is still in use; see "From /opt/standfast to the package" in /usr/share/doc/standfast/migrate/upgrading.md' >&2
elif [ -d /run/systemd/system ]; then
  # Services keep running, and the new daemon adopts them.
  if systemctl --quiet is-active standfastd.service; then
    standfast node restart-daemon || echo 'standfast: see "standfast status", then: standfast node restart-daemon' >&2
    for unit in cman rgmanager; do # the previous release may have lacked these units
      if [ ! -e "/run/standfast/$unit.stopped" ] && systemctl --quiet is-active standfastd.service; then
        systemctl start "$unit.service" 2>/dev/null || true
      fi
    done
  fi
  for unit in @UNITS@; do
    systemctl try-restart "$unit" || true
  done
  if [ -e /etc/cluster/boot.toml ]; then
    systemctl try-restart standfast-boot.service 2>/dev/null || true
    echo 'standfast: to bring this boot server up to date, run: standfast boot apply' >&2
  fi
fi
@UNCOMPILE@
