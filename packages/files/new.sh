# At the first installation only.
if [ -d /run/systemd/system ]; then
  systemctl try-restart systemd-logind.service || true # it reads how long a shutdown waits
fi
