#!/bin/sh
# A promotable OCF agent that keeps its state in $STANDFAST_PREFIX/R.role and logs its calls in R.calls.
# A test delays an action with the file R.ACTION.hold, and forces its exit code with R.ACTION.exit.
# With R.ACTION.kill, the action is killed, as it is after a timeout.
[ "$1" = meta-data ] && exec echo '<resource-agent name="stateful"><parameters><parameter name="tuning"/>
<parameter name="score"/><parameter name="self_fence"/></parameters>
<actions><action name="start"/><action name="stop"/><action name="promote"/>
<action name="demote"/><action name="notify"/><action name="monitor" interval="600"/>
<action name="monitor" interval="500" role="Promoted"/></actions></resource-agent>'
R="$STANDFAST_PREFIX/$OCF_RESOURCE_INSTANCE"
call=$1
[ "$1" = notify ] && call="$OCF_RESKEY_CRM_meta_notify_type-$OCF_RESKEY_CRM_meta_notify_operation"
echo "$call" >>"$R.calls"
env >"$R.env" && mv "$R.env" "$R.$call.env"
while [ -e "$R.$1.hold" ]; do sleep 0.02; done
[ -e "$R.$1.kill" ] && kill -KILL $$
[ -e "$R.$1.exit" ] && exit "$(cat "$R.$1.exit")"
case $1 in
start)
    echo secondary >"$R.role"
    [ -z "$OCF_RESKEY_score" ] || crm_master -l reboot -v "$OCF_RESKEY_score"
    ;;
promote) echo primary >"$R.role" ;;
demote) echo secondary >"$R.role" ;;
stop) rm -f "$R.role" ;;
monitor)
    [ -e "$R.role" ] || exit 7
    [ "$(cat "$R.role")" = secondary ] || exit 8
    ;;
esac
