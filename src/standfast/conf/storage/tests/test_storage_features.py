"""Shared storage sections take effect only when they are enabled."""

import pytest

from standfast.conf.edit import storage_edits
from standfast.conf.load import load
from standfast.conf.model import StorageFeature


def read(sections, ids=(1, 2, 3)):
    nodes = "".join(f'<clusternode name="n{n}" nodeid="{n}"/>' for n in ids)
    text = f'<cluster name="c" config_version="1"><clusternodes>{nodes}</clusternodes>{sections}</cluster>'
    return load("f", text.encode(), None)


@pytest.mark.parametrize("flag", ["", 'enabled="0"', 'enabled="maybe"'])
def test_sections_that_are_not_enabled_change_nothing(flag):
    loaded = read(f'<dlm {flag} log_debug="x"/><clvmd {flag}/>')
    assert loaded.cluster == read("").cluster
    assert ("standfast storage enable lvm [I310]" in "".join(loaded.lines)) == ('"0"' not in flag)


def test_enabled_sections_are_listed_and_validated():
    assert read('<clvmd enabled="1"/><dlm enabled="1"/>').cluster.storage == ("dlm", "lvm")
    assert read('<dlm enabled="1" log_debug="x"/>').cluster is None


def test_quorum_server_is_not_a_quorum_disk():
    assert read('<quorumd model="net" host="q" enabled="1"/>').cluster.storage == ()


def test_shared_lvm_requires_the_lock_manager():
    loaded = read('<clvmd enabled="1"/>')
    assert loaded.cluster is None
    assert "[I311]" in "".join(loaded.lines)


@pytest.mark.parametrize("feature", [StorageFeature.DLM, StorageFeature.QUORUM_DISK])
def test_disabling_undoes_enabling(feature):
    before = read('<cman two_node="1" expected_votes="1"/><!-- kept -->', (1, 2))
    document = before.document
    if feature is StorageFeature.QUORUM_DISK:
        document = storage_edits.change_section(document, "quorumd", {"label": "q"})
    document = storage_edits.enable_feature(document, feature)
    enabled = load("f", document.text.encode()).cluster
    assert (enabled.storage, enabled.two_node) == ((feature,), feature is StorageFeature.DLM)
    text = storage_edits.disable_feature(document, feature).text
    assert load("f", text.encode()).cluster == before.cluster
    assert "<!-- kept -->" in text


def test_mount_point_stays_text():
    document = storage_edits.enable_feature(read("").document, StorageFeature.LVM)
    text = storage_edits.add_mount(document, "/dev/g/v", '/srv/"<&é', "").text
    assert load("f", text.encode()).cluster.dlm.mounts[0].mountpoint == '/srv/"<&é'


def test_disabled_quorum_disk_does_not_keep_the_long_token():
    legacy, disabled = read('<quorumd label="q"/>'), read('<quorumd label="q" enabled="0"/>')
    assert (legacy.cluster.token_ms, disabled.cluster.token_ms) == (10_000, 3_000)
    assert "[I49]" not in "".join(disabled.lines)
