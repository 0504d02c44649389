# Runs before an upgrade or downgrade: the installed release checks that the new one is compatible.
if [ -x /usr/lib/standfast/bin/standfast ]; then
  status=0
  said="$(/usr/lib/standfast/bin/standfast cluster version --back-to @RELEASE@ 2>&1)" || status=$?
  if [ "$status" -eq 3 ]; then # an old or broken installation must not block its replacement
    echo "$said" >&2
    exit 1
  fi
fi
