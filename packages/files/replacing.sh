# Before another release takes the place of this one: the one that is installed says whether that can work.
if [ -x /usr/lib/standfast/bin/standfast ]; then
  status=0
  said="$(/usr/lib/standfast/bin/standfast version --back-to @RELEASE@ 2>&1)" || status=$?
  if [ "$status" -eq 3 ]; then # one that cannot tell, or does not run any more, must not keep its successor out
    echo "$said" >&2
    exit 1
  fi
fi
