"""An OCF agent and a fence agent that record how they are called, and a reader for their records."""

import re
from pathlib import Path

from msgspec import Struct

OCF_AGENT_PATH = "/usr/lib/ocf/resource.d/test/recorder"
FENCE_AGENT_PATH = "/usr/sbin/fence_recorder"

# One file per call, with the facts of the process, its variables and its input. It appears when the call is complete.
_RECORD = """#!/bin/sh
record={directory}/$(date +%s%N)-$$
input=$(timeout 5 cat || echo 'no end of input')
{{
    printf '%s\\n' "node=$(hostname)" "arguments=$*" "directory=$(pwd)" "umask=$(umask)" "user=$(id -u):$(id -g)"
    printf '%s\\n' "nice=$(nice)" "oom_score_adj=$(cat /proc/$$/oom_score_adj)" "open_files=$(ulimit -n)"
    echo "descriptors=$(ls /proc/self/fd | xargs)"
    sed -n 's/^Sig\\(Ign\\|Blk\\):\\s*/signals_\\1=/p' /proc/self/status
    tr '\\0' '\\n' </proc/$$/environ | sed 's/^/$/'
    printf '%s\\n' "$input" | sed -n 's/^./<&/p'
}} >$record.new
trap 'echo "status=$?" >>$record.new; mv $record.new $record.call' EXIT
"""
_OCF_AGENT = """
state=/run/recorder.${OCF_RESOURCE_INSTANCE%:*}
case $1 in
meta-data) cat <<EOF
<?xml version="1.0"?>
<resource-agent name="recorder" version="1.0"><version>1.1</version>
<longdesc lang="en">Records its calls</longdesc><shortdesc lang="en">Records its calls</shortdesc>
<parameters>
<parameter name="given"><longdesc lang="en">Set</longdesc><shortdesc lang="en">Set</shortdesc>
<content type="string"/></parameter>
<parameter name="omitted"><longdesc lang="en">Unset</longdesc><shortdesc lang="en">Unset</shortdesc>
<content type="string" default="x"/></parameter>
</parameters>
<actions>
<action name="start" timeout="40s"/><action name="stop" timeout="40s"/><action name="monitor" timeout="40s" interval="10s"/>
<action name="promote" timeout="40s"/><action name="demote" timeout="40s"/><action name="notify" timeout="40s"/>
<action name="meta-data" timeout="5s"/><action name="validate-all" timeout="40s"/>
</actions></resource-agent>
EOF
    ;;
start)
    echo 0 >$state
    if [ -n "$OCF_RESKEY_CRM_meta_promoted_max" ] && [ "$(hostname)" = vapp1 ]; then crm_attribute --promotion -v 100; fi ;;
promote) echo 8 >$state ;;
demote) echo 0 >$state ;;
stop) rm -f $state ;;
monitor) exit "$(cat $state 2>/dev/null || echo 7)" ;;
notify | validate-all) ;;
*) exit 3 ;;
esac
"""
_FENCE_AGENT = """
printf '%s\\n' "$input" | /usr/sbin/fence_ipmilan "$@"
"""


class Call(Struct, frozen=True):
    """One call of an agent. In `facts`, the names of variables begin with "$", and those of input lines with "<"."""

    facts: dict[str, str]

    @property
    def node(self) -> str:
        return self.facts["node"]

    @property
    def resource(self) -> str:
        """The resource's ID, or "fence" for the fence agent."""
        return self.facts.get("$OCF_RESOURCE_INSTANCE", "fence").partition(":")[0]

    @property
    def action(self) -> str:
        """The action, such as "start", "probe" or "pre-stop"."""
        action = self.facts.get("<action") or self.facts["arguments"]
        meta = {name.removeprefix("$OCF_RESKEY_CRM_meta_"): value for name, value in self.facts.items()}
        if action == "notify":
            return f"{meta['notify_type']}-{meta['notify_operation']}"
        if action == "monitor" and self.resource != "fence":
            if meta.get("interval", "0") == "0":
                return "probe"
            return "monitor-primary" if self.facts["status"] == "8" else "monitor"
        return action


def build_agents(directory: Path) -> dict[str, str]:
    """Return the agents' text by path. They write their records to `directory`."""
    record = _RECORD.format(directory=directory)
    return {OCF_AGENT_PATH: record + _OCF_AGENT, FENCE_AGENT_PATH: record + _FENCE_AGENT}


def read_calls(directory: Path, since_ns: int) -> list[Call]:
    """Return the completed calls that began after `since_ns`, in order, without those for metadata."""
    files = (file for file in sorted(directory.glob("*.call")) if int(file.name.partition("-")[0]) > since_ns)
    calls = (Call(dict(line.partition("=")[::2] for line in file.read_text().splitlines())) for file in files)
    return [call for call in calls if not re.search("meta-?data", call.action)]
