"""Which OCF agents are refused outside a clone: by examples, and among all of the package resource-agents."""

from pathlib import Path

import pytest

from standfast.resources.pacemaker_only import explain_pacemaker_dependency

pytestmark = pytest.mark.system

HEARTBEAT = Path("/usr/lib/ocf/resource.d/heartbeat")
ROLES = '<?xml version="1.0"?><resource-agent><action name="promote" timeout="9"/></resource-agent>\n'
REFUSED = {
    "Stateful",
    "conntrackd",
    "galera",
    "mariadb",
    "mpathpersist",
    "rabbitmq-cluster",
    "rabbitmq-server-ha",
    "sg_persist",
}


@pytest.mark.parametrize(
    ("text", "word"),
    [
        ("start() { run; }", ""),
        (ROLES + "start() { run; }", "role"),
        (ROLES + "check() {\n  if ! ocf_is_ms; then\n    exit 6\n  fi\n}", "role"),
        (ROLES + "start() {\n  ocf_is_ms && demote\n}", ""),
        (ROLES + 'start() {\n  if [ -n "$OCF_RESKEY_CRM_meta_clone_max" ]; then join; fi\n}', ""),
        (ROLES + '[ -n "$OCF_RESKEY_CRM_meta_promoted_max" ] && join', ""),
        ("start() {\n  crm_attribute -N a --query --name b\n}", ""),
        (ROLES + "# ocf_is_ms is not used", "role"),
    ],
)
def test_text_shows_what_an_agent_needs(text: str, word: str) -> None:
    found = explain_pacemaker_dependency(text)
    assert (bool(found), word in found) == (bool(word), True)


@pytest.mark.skipif(not HEARTBEAT.is_dir(), reason="resource-agents is not installed")
def test_of_debians_agents_those_are_refused_that_need_a_clone() -> None:
    texts = {file.name: file.read_text(errors="replace") for file in HEARTBEAT.glob("[!.]*")}
    assert len(texts) > 100
    assert {
        name for name, text in texts.items() if explain_pacemaker_dependency(text, f"ocf.heartbeat.{name}")
    } == REFUSED
