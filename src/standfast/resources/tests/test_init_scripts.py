"""What an init script's text tells of its actions."""

import pytest

from standfast.resources.initscript_status import has_status_action


@pytest.mark.parametrize(
    ("text", "knows"),
    [
        ('case "$1" in\n  start) run ;;\n  status) look ;;\nesac', True),
        ("case $1 in start|stop) do_it ;; monitor | status ) look ;; esac", True),
        ("case $1 in 'start') a ;; 'status') b ;; esac", True),
        (
            'case "$1" in\n  start) run ;;\n  stop) end ;;\n  *) echo "usage: $0 {start|stop}"; exit 3 ;;\nesac',
            False,
        ),
        ("# status is not there yet\ncase $1 in start) a ;; esac", False),
        ('case "$1" in start) prepare ;; esac\nexec /opt/app/ctl "$@"', None),
        ("case $1 in start) a ;; stop) b ;; *) test -e /run/app || exit 3 ;; esac", None),
        ('case $1 in\n start) a ;;\n *)\n  echo "checking; wait"\n  pidof app\nesac', None),
        ("case $1 in start) a ;; (*) exit 0 ;; esac", None),
        ('case $1 in start) a ;; *) echo "Usage: $0 start; or stop" >&2; RETVAL=2 ;; esac\nclean', False),
        ("case $1 in start) a ;; *) usage; exit 1\nesac\nclean", False),
        ("#!/usr/bin/python3\nprint('start')", None),
        ("case $1 in start) echo status unknown ;; esac", None),
    ],
)
def test_script_shows_whether_it_knows_status(text: str, knows: bool | None) -> None:
    assert has_status_action(text) is knows
