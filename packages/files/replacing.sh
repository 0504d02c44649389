# Runs before an upgrade or downgrade: the installed release checks that the new one is compatible.
# It cannot know the oldest protocol that the new one speaks, and a refused daemon would leave its services unmanaged.
answer="$(/usr/lib/standfast/bin/clustat --json 2>/dev/null)" || true
protocol="$(echo "$answer" | grep -o '"protocol": *[0-9][0-9]*' | tr -dc 0-9)" || true
if [ -z "$protocol" ] && echo "$answer" | grep -q '"synced": *true'; then
  protocol=1 # the earliest releases do not report it
fi
if [ "${protocol:-0}" -gt 0 ] && [ "$protocol" -lt @PROTOCOL_MIN@ ]; then
  echo 'standfast: nothing was installed: @CLUSTER_TOO_OLD@' >&2
  exit 1
fi
if [ -x /usr/lib/standfast/bin/standfast ]; then
  status=0
  said="$(/usr/lib/standfast/bin/standfast cluster version --back-to @RELEASE@ 2>&1)" || status=$?
  if [ "$status" -eq 3 ]; then # an old or broken installation must not block its replacement
    echo "$said" >&2
    exit 1
  fi
fi
# The daemon of 0.4.0 must fence until its restart. Python imports bytecode that lies in the place of a deleted module.
for package in . conf @PREVIOUS_PACKAGES@; do
  for file in /usr/lib/standfast/lib/python3.1[1-4]/site-packages/standfast/"$package"/__pycache__/*.pyc; do
    name="${file##*/}"
    [ ! -f "$file" ] || ln -f "$file" "${file%/__pycache__/*}/${name%%.*}.pyc" || true
  done
done
