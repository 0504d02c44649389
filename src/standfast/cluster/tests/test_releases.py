"""A node of the previous release and one of this release agree on the fingerprint of their state."""

import json
import re
from pathlib import Path

import pytest
from msgspec.structs import replace

import standfast
from standfast.cluster.replicas.replica_set import DataCopy, ReplicationRecord
from standfast.cluster.replication.feature_level import describe_unsupported_config
from standfast.cluster.replication.releases import FIELDS_SINCE, KINDS_SINCE
from standfast.cluster.replication.replica import get_compatible_checkpoint, update_checkpoint_digest
from standfast.cluster.state import PROTOCOL_VERSION, Drained
from standfast.cluster.store.stored_text import encode_stored_text
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.log_records import RELEASED, log_records
from standfast.conf.service_attributes import SERVICE_ATTRIBUTES
from standfast.services.state.record import Goal, Intent
from standfast.wire import protocol_versions
from standfast.wire.protocol_versions import PROTOCOL_VERSION_MIN

NOW = log_records()
DRAINED = '{"nodeid":1,"services":[]}'
RECORD = (
    '{"identity":"","term":0,"revision":0,"primary":{"node":"a","data_id":"x"},"standbys":[],'
    '"guaranteed":0,"wait_for":[],"wait_count":0,"is_sole":false,"is_forced":false,"epoch_offset":0,"promotions":[]}'
)
INTENT = (
    '{"intent":{"goal":"recover","request":null,"target":null,"origin":null,"tried":[],"last_resort":false}}'
)


RELEASED_NAMES = {"FailCount": "Relapse"}  # untagged records, whose class names are not sent


def test_the_tables_describe_the_previous_release_exactly():
    added = FIELDS_SINCE | KINDS_SINCE
    known = {
        RELEASED_NAMES.get(name, name): [word for word in words if f"{name}.{word}" not in added]
        for name, words in NOW.items()
        if name not in added
    }

    assert known == json.loads(RELEASED.read_text()), "list additions in cluster/replication/releases.py"


def test_nothing_is_versioned_at_or_below_the_floor():
    """After the floor was raised, delete what this names, and every branch that served the lower version."""
    constants = {name: value for name, value in vars(protocol_versions).items() if name.endswith("_SINCE")}
    attributes = {attribute.name: attribute.since for attribute in SERVICE_ATTRIBUTES if attribute.since}
    versions = constants | attributes | FIELDS_SINCE | KINDS_SINCE

    assert [name for name, since in versions.items() if since <= PROTOCOL_VERSION_MIN] == []
    assert PROTOCOL_VERSION - PROTOCOL_VERSION_MIN <= 1


def test_no_version_check_bypasses_the_constants():
    """The test above would miss a comparison with a number."""
    pattern = re.compile(
        r"\bprotocol(?:_min)? (?:[<>]=?|[=!]=) [1-9]|\b(?:Requirement|ConfigFeature)\(\s*[1-9]"
    )
    sources = [path for path in Path(standfast.__file__).parent.rglob("*.py") if "tests" not in path.parts]

    assert [path.name for path in sources if pattern.search(path.read_text())] == []


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (Drained(1), DRAINED),
        (Drained(1, reason="disk"), DRAINED[:-1] + ',"reason":"disk"}'),
        (ReplicationRecord(primary=DataCopy("a", "x")), RECORD),
        (
            ReplicationRecord(primary=DataCopy("a", "x"), is_provisional=True),
            RECORD[:-1] + ',"is_provisional":true}',
        ),
        ({"intent": Intent(goal=Goal.RECOVER)}, INTENT),
    ],
)
def test_stored_text_is_the_same_in_every_release(value, text):
    """A field that is added to one of these records belongs in the table of cluster/store/stored_text.py."""
    assert encode_stored_text(value) == text


def test_fingerprint_with_later_fields_is_not_sent_while_an_earlier_release_comes_in():
    story = ClusterStory()
    for command in ("nodes 1 2 3", "service web", "begin"):
        story.narrator(command)
    session = story.world.machines[1].daemon.session
    session = update_checkpoint_digest(replace(session, checkpoints=((64, session.state),)))
    hellos = (*session.hellos[:-1], replace(session.hellos[-1], protocol=PROTOCOL_VERSION_MIN))
    assert get_compatible_checkpoint(session).index == 64
    assert get_compatible_checkpoint(replace(session, hellos=hellos)) is None


IMPLIED_HOST = '<service name="web"><ip address="10.0.0.9"/><endpoint name="e" tcp=":80"/></service>'
OLD_DAEMON = f"daemon 3 starts speaks=1-{PROTOCOL_VERSION_MIN}"


def test_previous_release_is_refused_while_a_feature_that_it_lacks_is_in_use():
    cluster = ConstrainedCluster(IMPLIED_HOST)

    cluster.tell("leave 3", OLD_DAEMON)

    assert (cluster.state.member(3), cluster.state.protocol) == (None, PROTOCOL_VERSION)


def test_feature_is_refused_while_the_previous_release_is_a_member():
    cluster = ConstrainedCluster('<service name="web"/>')
    cluster.tell("leave 3", OLD_DAEMON)

    refusal = describe_unsupported_config(ConstrainedCluster(IMPLIED_HOST).state.config, cluster.state)

    assert "has an endpoint without a host" in refusal
    assert refusal.endswith("upgrade node3 first")
