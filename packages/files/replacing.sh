# Before another release takes the place of this one: the one that is installed says whether that can work.
if [ -x /usr/lib/standfast/bin/standfast ]; then
  status=0
  /usr/lib/standfast/bin/standfast version --back-to @RELEASE@ >/dev/null || status=$?
  [ "$status" -ne 3 ] || exit 1 # one that does not run any more must not keep its successor out
fi
