"""The environment files of Pacemaker and sbd."""

import pytest

from standfast.pacemaker.sysconfig import (
    list_agent_variables,
    list_missing_sbd_settings,
    parse_environment_file,
)


def test_only_the_variables_for_agents_are_listed():
    text = '# AWS_PROFILE=old\nPCMK_debug=no\nVALGRIND_OPTS="-q"\nhttps_proxy="http://proxy"\n export AWS_REGION=x\n='
    assert list_agent_variables(parse_environment_file(text)) == ("AWS_REGION", "https_proxy")


@pytest.mark.parametrize(
    ("text", "missing"),
    [
        ("SBD_PACEMAKER=yes", ()),
        ("SBD_DEVICE=/dev/sdb", ("SBD_PACEMAKER=no", "SBD_SYNC_RESOURCE_STARTUP=no")),
        ("SBD_DEVICE=/dev/sdb\nSBD_PACEMAKER=no", ("SBD_SYNC_RESOURCE_STARTUP=no",)),
        ('SBD_DEVICE=/dev/sdb\nSBD_PACEMAKER=yes\nSBD_PACEMAKER="no"\nSBD_SYNC_RESOURCE_STARTUP=0', ()),
    ],
)
def test_sbd_with_disks_needs_both_settings(text, missing):
    assert list_missing_sbd_settings(parse_environment_file(text)) == missing
