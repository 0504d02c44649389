"""Samba syncs every write, unless its configuration file decides that."""

from standfast.agents.servers.samba import choose_safe_defaults


def test_writes_are_synced_by_default():
    config = b"[global]\n; sync always = no\n[files]\npath = /srv/files\n"
    assert choose_safe_defaults(config) == {"sync always": "yes"}


def test_explicit_setting_is_respected():
    assert choose_safe_defaults(b"[scratch]\n\tSync Always = no\n") == {}
