"""Includes in PostgreSQL's configuration files, and which of the files are copied to a secondary."""

import os
import pwd

import pytest
from msgspec import json

from standfast.agents.contract import OperationError
from standfast.agents.postgresql import access_rules, shared_config, start_fallback
from standfast.agents.postgresql.config_includes import (
    ConfigReader,
    Include,
    join_lines,
    parse_settings_include,
)
from standfast.agents.postgresql.file_settings import describe_settings_error
from standfast.agents.postgresql.instance import Instance


@pytest.fixture
def instance(tmp_path):
    user = pwd.getpwuid(os.getuid()).pw_name
    copy = Instance({"OCF_RESKEY_directory": f"{tmp_path}/data", "OCF_RESKEY_user": user})
    copy.data.mkdir()
    copy.work.mkdir()
    return copy


def write_files(directory, files):
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


def install_bundle(instance, files):
    bundle = json.encode({name: text.encode() for name, text in files.items()})
    (instance.data / "standfast_config.json").write_bytes(bundle)
    shared_config.install_config(instance)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("include 'a.conf'", Include("", "a.conf")),
        (" INCLUDE_DIR='d' # comment\r", Include("_dir", "d")),
        (r"include_if_exists'it''s\\\101#'", Include("_if_exists", "it's\\A#")),
        ("include = sub/a.conf", Include("", "sub/a.conf")),
        ("include a.conf", None),
        ("include 'a' 'b'", None),
        ("included = 'a'", None),
        ("#include 'a'", None),
    ],
)
def test_directive_is_read_as_the_server_reads_it(line, expected):
    assert parse_settings_include(line) == expected


def test_settings_are_expanded_in_order_and_local_files_are_not_shared(tmp_path):
    files = {
        "main": "a=1\ninclude_dir 'd'\ninclude_if_exists 'missing'\n# comment\nz=1",
        "d/b.conf": "include '../more'",
        "d/B.conf": "B=1",
        "d/c.local.conf": "include 'secret'",
        "d/secret": "c=1",
        "d/.hidden.conf": "no",
        "d/a.conf~": "no",
        "more": "b=1",
    }
    write_files(tmp_path, files)
    reader = ConfigReader(tmp_path)
    assert join_lines(reader.expand_settings("main")).split() == ["a=1", "B=1", "b=1", "c=1", "z=1"]
    assert set(reader.shared) == {"main", "d/", "d/B.conf", "d/b.conf", "more"}


def test_rules_are_expanded_with_their_lists(tmp_path):
    files = {
        "hba": 'local all @users,"@x" peer # @no\ninclude "sub/more"',
        "users": 'a, "b c" # comment\n@sub/others\n',
        "sub/others": "d\ne",
        "sub/more": "local @others all peer",
    }
    write_files(tmp_path, files)
    assert join_lines(ConfigReader(tmp_path).expand_rules("hba")).splitlines() == [
        'local all a,"b c",d,e,"@x" peer # @no',
        "local d,e all peer",
    ]


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("include 'main'", "main: it includes main, which is already being read"),
        ("include 'missing'", "missing: No such file"),
        ("include_dir ''", "empty name"),
        (r"include 'a\000'", "null"),
        ("include 'large'\n" * 5, "exceed 4 MiB"),
    ],
)
def test_unreadable_include_is_an_error(tmp_path, text, cause):
    write_files(tmp_path, {"main": text, "large": "#" * 2**20})
    with pytest.raises(OperationError, match=cause):
        ConfigReader(tmp_path).expand_settings("main")


@pytest.mark.parametrize(
    ("logged", "expected"),
    [
        (
            'LOG:  syntax error in file "/x" line 1, near token "MB"\nFATAL:  no',
            'line 2: syntax error, near token "MB"',
        ),
        ('LOG:  invalid value for parameter "work_mem": "x"', "line 3: invalid value"),
        (
            'LOG:  bad parameter "work_mem"\nHINT:  Valid units are "MB".\nFATAL:  no',
            'line 3: bad parameter "work_mem" (valid units are "MB")',
        ),
    ],
)
def test_error_names_the_original_file_and_line(tmp_path, logged, expected):
    write_files(tmp_path, {"main": "include 'more'", "more": "\nwork_mem = 8 MB\nWORK_MEM=x"})
    lines = ConfigReader(tmp_path).expand_settings("main")
    assert f"{tmp_path}/more, {expected}" in describe_settings_error(logged, lines)


@pytest.mark.parametrize(("marker", "remaining"), [({"": ""}, set()), ({}, {"old.conf"})])
def test_only_a_bundle_with_includes_deletes_included_files(instance, marker, remaining):
    write_files(instance.data, {"d/old.conf": "a=1", "d/own.local.conf": "a=1"})
    install_bundle(instance, {"postgresql.conf": "include_dir 'd'", **marker})
    assert {path.name for path in instance.data.glob("d/*")} == {"own.local.conf", *remaining}


def test_prepared_directory_gets_only_included_files_inside_it(instance):
    main = "include 'sub/a'\ninclude_dir 'empty'\ninclude '../outside'"
    install_bundle(
        instance, {"postgresql.conf": main, "sub/a": "", "empty/": "", "../outside": "", "other": ""}
    )
    assert [(instance.data / name).exists() for name in ("sub/a", "empty", "../outside", "other")] == [
        True,
        True,
        False,
        False,
    ]


def test_managed_lines_replace_and_begin_with_those_of_the_first_release(instance):
    released = (
        "hostssl replication,postgres standfast_replication all scram-sha-256 # managed by Standfast\n"
        "host replication,all standfast_replication all reject # managed by Standfast\n"
    )
    text = access_rules.add_managed_lines(instance, access_rules.HBA, f"{released}local all all peer\n")
    assert text.startswith(released)
    assert (text.count("hostssl"), text.splitlines()[-1]) == (1, "local all all peer")


def test_files_that_an_interrupted_start_has_moved_aside_return_unless_rewritten(instance):
    write_files(instance.data, {"a.withheld": "mine", "b.withheld": "old", "b": "new"})
    (instance.work / "withheld").write_text(f"{instance.data}/a\0{instance.data}/b")
    assert start_fallback.restore_withheld_files(instance)
    assert [(instance.data / name).read_text() for name in "ab"] == ["mine", "new"]
