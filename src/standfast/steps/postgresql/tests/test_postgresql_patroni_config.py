"""What is read from Patroni's command line and files."""

import pytest

from standfast.decoding import UnreadableError
from standfast.steps.postgresql.patroni_config import (
    LocalConfig,
    build_local_config,
    find_arguments,
    parse_dynamic_config,
    parse_local_settings,
)
from standfast.wire.steps.postgresql_steps import ExistingSlot

YAML = """
restapi:
  # listen: 127.0.0.1:1
  listen: '[::]:8008'  # all addresses
postgresql:
  listen: 0.0.0.0:5432
  data_dir: "/srv/my data"
#  callbacks:
tags:
  nofailover: True
  nosync: false
"""
JSON = '{"postgresql": {"listen": "a:5432", "data_dir": "/d", "callbacks": {"a": 1}}, "restapi": {"listen": "a:8009"}}'
SLOTS = '{"slots": {"barman": null}, "ignore_slots": [{"name": "mine"}, {"plugin": "pgoutput"}]}'


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (YAML, LocalConfig("/srv/my data", 8008, ("nofailover",))),
        (JSON, LocalConfig("/d", 8009, ("callbacks",))),
        (
            "postgresql: {data_dir: /old}\npostgresql: {data_dir: /new, listen: a:1}",
            LocalConfig("/new", 0, ()),
        ),
        ("postgresql:\n  data_dir: /d\nraft:\n  data_dir: /raft", LocalConfig("/d", 0, ())),
        ("raft:\n  self_addr: postgresql:2222\n  data_dir: /raft", LocalConfig("", 0, ())),
        (
            "restapi:\n  listen: a:8008\n  keyfile: /etc/restapi.key\npostgresql:\n  listen: a:5432",
            LocalConfig("", 8008, ()),
        ),
        ("a: &a {data_dir: /d}\npostgresql:\n  <<: *a", LocalConfig("/d", 0, ())),
        ("postgresql:\n  data_dir: >-\n    /my #data", LocalConfig("/my #data", 0, ())),
        ("tags: {failover_priority: 0}\npostgresql:", LocalConfig("", 0, ("nofailover",))),
        (
            "tags: {sync_priority: 0, nostream: on, clonefrom: 'off', replicatefrom: a, rack: false}",
            LocalConfig("", 0, ("nostream", "replicatefrom", "nosync")),
        ),
    ],
)
def test_local_configuration_is_read(text: str, expected: LocalConfig) -> None:
    assert build_local_config([parse_local_settings(text)], {}) == expected


def test_later_files_and_the_environment_take_precedence() -> None:
    files = [parse_local_settings(text) for text in (YAML, "", "tags: {nofailover: null, nosync: on}")]
    config = build_local_config(files, {"PATRONI_RESTAPI_LISTEN": "a:1"})
    assert config == LocalConfig("/srv/my data", 1, ("nosync",))


@pytest.mark.parametrize(
    ("tags", "features"),
    [
        ("failover_priority: 0, sync_priority: '0'", ("nofailover", "nosync")),
        ("failover_priority: 2", ("failover_priority",)),
        ("failover_priority: 0, nofailover: false", ("failover_priority",)),
    ],
)
def test_priority_of_zero_is_the_same_as_its_flag(tags: str, features: tuple[str, ...]) -> None:
    assert build_local_config([parse_local_settings(f"tags: {{{tags}}}")], {}).features == features


@pytest.mark.parametrize(
    "text", ["a: *secret", "a: 'secret", "- secret", "a: !!bool secret", "a: 2020-13-01"]
)
def test_invalid_file_is_refused_without_quoting_it(text: str) -> None:
    with pytest.raises(UnreadableError, match=r"^(line 1|it) is not (valid YAML|a mapping)$"):
        parse_local_settings(text)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("/usr/bin/python3 /usr/bin/patroni /etc/patroni.yml", ["/etc/patroni.yml"]),
        ("python3.11 -s -m patroni conf.d", ["conf.d"]),
        ("/opt/patroni", []),
        ("less patroni", None),
        ("python3 /usr/bin/patronictl -c patroni", None),
    ],
)
def test_only_patroni_itself_is_recognized(line: str, expected: list[str] | None) -> None:
    assert find_arguments(line.split()) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('{"pause": true, "standby_cluster": {"host": null}}', (True, False, False)),
        ('{"pause": "off", "synchronous_mode_strict": true}', (False, False, False)),
        ('{"synchronous_mode": "quorum", "synchronous_mode_strict": "on"}', (False, True, False)),
        ('{"standby_cluster": {"restore_command": "false"}}', (False, False, True)),
    ],
)
def test_modes_are_read_as_patroni_reads_them(text: str, expected: tuple[bool, bool, bool]) -> None:
    config = parse_dynamic_config(text)
    assert (config.is_paused, config.is_strict, config.is_standby_cluster) == expected


@pytest.mark.parametrize(
    ("name", "is_logical", "on_primary", "on_standby"),
    [
        ("vapp2", False, True, True),
        ("barman", False, False, True),
        ("mine", False, False, False),
        ("cdc", True, False, False),
    ],
)
def test_permanent_and_ignored_slots_outlive_patroni(
    name: str, *, is_logical: bool, on_primary: bool, on_standby: bool
) -> None:
    config, slot = (
        parse_dynamic_config(SLOTS),
        ExistingSlot(name=name, is_active=False, is_logical=is_logical),
    )
    assert config.owns_slot(slot, is_primary=True) == on_primary
    assert config.owns_slot(slot, is_primary=False) == on_standby
