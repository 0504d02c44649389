"""A fence device for tests: plugs kept in a folder, and an agent for them that can be as bad as real ones are.

`Plugs(folder)` writes the agent `fence_plugs`. Its device's state is one file for each plug, `on` or `off`; `names` holds
what the device calls them. The file `fault` says what is wrong with it: refuses, lies, hangs, hangs-up, floods, binary,
killed, mute, silent (it does not answer when it is asked for a state), nameless (it does not list its plugs), returns (the
power comes back by itself), stays-off (it cannot switch on), late (that hangs, once), slow (that takes
a second; `disturbed` is there when the device was asked something else meanwhile).
Everything that the agent is asked is noted in `asked`.
"""

from pathlib import Path

AGENT = r"""#!/bin/sh
cd "%(folder)s" || exit 1
metadata() { cat <<'END'
<?xml version="1.0" ?>
<resource-agent name="fence_plugs" shortdesc="Plugs in a folder">
<longdesc>For tests.</longdesc><vendor-url></vendor-url>
<parameters>
<parameter name="action" unique="0" required="1"><getopt mixed="-o, --action=[action]"/>
<content type="string" default="reboot"/><shortdesc lang="en">Fencing action</shortdesc></parameter>
<parameter name="port" unique="0" required="1" deprecated="1"><getopt mixed="-n, --plug=[id]"/>
<content type="string"/><shortdesc lang="en">Plug</shortdesc></parameter>
<parameter name="plug" unique="0" required="1" obsoletes="port"><getopt mixed="-n, --plug=[id]"/>
<content type="string"/><shortdesc lang="en">Plug</shortdesc></parameter>
<parameter name="passwd" unique="0" required="0"><getopt mixed="-p, --password=[password]"/>
<content type="string"/><shortdesc lang="en">Password</shortdesc></parameter>
<parameter name="secure" unique="0" required="0"><getopt mixed="-x, --ssh"/>
<content type="boolean"/><shortdesc lang="en">Use ssh</shortdesc></parameter>
<parameter name="retry_on" unique="0" required="0"><getopt mixed="--retry-on=[attempts]"/>
<content type="integer"/><shortdesc lang="en">Marks an agent of the fence-agents library</shortdesc></parameter>
</parameters>
<actions><action name="on"/><action name="off"/><action name="reboot"/><action name="status"/>
<action name="list"/><action name="monitor"/><action name="metadata"/><action name="validate-all"/></actions>
</resource-agent>
END
}
[ "$1 $2" = "-o metadata" ] && { metadata; exit 0; }
action=reboot plug= passwd=
while IFS='=' read -r key value; do
  case $key in action) action=$value ;; port|plug) plug=$value ;; passwd) passwd=$value ;; esac
  echo "$key=$value" >>lines
done
echo "$action $plug" >>asked
fault=$(cat fault 2>/dev/null)
wanted=$(cat password 2>/dev/null)
[ "$passwd" = "$wanted" ] || { echo "login refused for $passwd" >&2; exit 1; }
case $action in
  list) [ "$fault" = nameless ] && { echo "busy" >&2; exit 1; }; cat names 2>/dev/null; exit 0 ;;
  monitor) exit 0 ;;
  status) [ "$fault" = mute ] && exit 1
    [ "$fault" = off-once ] && { rm fault; exit 2; }
    [ "$fault" = silent ] && exec tail -f /dev/null
    [ "$(cat "$plug")" = on ] && { echo "Status: ON"; exit 0; }; echo "Status: OFF"; exit 2 ;;
  on|reboot) [ "$fault" = stays-off ] && { echo "the outlet is locked" >&2; exit 1; }
    [ "$fault" = late ] && { rm fault; exec tail -f /dev/null; }
    [ "$fault" = slow ] && { asked=$(cat asked); sleep 1; [ "$asked" = "$(cat asked)" ] || touch disturbed; }
    echo on >"$plug"; exit 0 ;;
esac
case $fault in
  refuses) echo "the outlet is locked for $passwd" >&2; exit 1 ;;
  lies) echo "Success: Powered OFF"; exit 0 ;;
  hangs) exec tail -f /dev/null ;;
  hangs-up) echo "connection lost" >&2; exit 1 ;;
  floods) yes "the same words again and again" | head -c 3000000 ;;
  binary) printf '\377\376\200 not \303\050 UTF-8\n' ;;
  killed) kill -SEGV $$ ;;
  returns) echo off >"$plug"; [ -f back ] && { read -r back <back; echo on >"$back"; }; exit 0 ;;
esac
echo off >"$plug"
echo "Success: Powered OFF"
"""


class Plugs:
    """The device's folder."""

    def __init__(self, folder: Path, *plugs: str, names: str = "") -> None:
        self.folder = folder
        folder.mkdir(exist_ok=True)
        agent = folder / "fence_plugs"
        agent.write_text(AGENT % {"folder": folder})
        agent.chmod(0o755)
        for plug in plugs:
            (folder / plug).write_text("on\n")
        (folder / "names").write_text(names)

    def has_fault(self, fault: str) -> None:
        """From now on the device, or its agent, is like this."""
        (self.folder / "fault").write_text(fault)

    def is_on(self, plug: str) -> bool:
        """Whether the plug has power."""
        return (self.folder / plug).read_text().strip() == "on"

    @property
    def asked(self) -> list[str]:
        """What the agent was asked to do, each as `ACTION PLUG`."""
        path = self.folder / "asked"
        return path.read_text().splitlines() if path.exists() else []

    @property
    def lines(self) -> list[str]:
        """All lines that the agent was given."""
        path = self.folder / "lines"
        return path.read_text().splitlines() if path.exists() else []
