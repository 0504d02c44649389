from collections.abc import Iterator

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.command_line.declaration import Option, load_command
from standfast.command_line.remote_access import (
    RemoteAccessError,
    authorize_remote_command,
    convert_to_dry_run,
    get_required_permission,
)
from standfast.command_line.remote_table import REMOTE_FORMS
from standfast.command_line.table import list_forms, list_subcommands
from standfast.wire.management.ricci import Right

REMOTE_COMMANDS = sorted({name for name, _ in REMOTE_FORMS})


@pytest.mark.parametrize(
    ("command", "right"),
    [
        ("clustat -x", Right.VIEW),
        ("clusvcadm -r web", Right.SERVICE_CMD),
        ("standfast service move web", Right.SERVICE_CMD),
        ("standfast service freeze web", Right.SERVICE_CMD),
        ("standfast service delete web", Right.CONFIG),
        ("standfast service delete web -f -", None),
        ("standfast service create web --resource ip address=10.1.4.9/24", Right.CONFIG),
        ("standfast service create web --resource ip address@key", None),
        ("standfast service set --all name@key", None),
        ("standfast node start", Right.NODE_CMD),
        ("standfast fence drill vapp2", Right.NODE_CMD),
        ("standfast fence check", Right.NODE_CMD),
        ("standfast fence check --last --json", Right.VIEW),
        ("standfast fence check --file - --json", Right.CONFIG),
        ("standfast fence --json check --file -", Right.CONFIG),
        ("standfast fence history", Right.VIEW),
        ("standfast report --events --json", Right.VIEW),
        ("standfast report --events -n 5 --out web", Right.SERVICE_CMD),
        ("standfast config show 7", Right.VIEW),
        ("standfast config --js show", Right.VIEW),
        ("standfast config show --help", Right.VIEW),
        ("standfast config show --show-secrets", None),
        ("standfast config show --help --s", None),
        ("standfast config --show-secrets show", None),
        ("standfast config get -f cluster.conf", None),
        ("standfast config set token=5000", Right.CONFIG),
        ("standfast config set token@-", Right.CONFIG),
        ("standfast config set token@vmlinuz", None),
        ("standfast config declare vmlinuz", None),
        ("standfast status -ls web", Right.VIEW),
        ("standfast status --js", Right.VIEW),
        ("standfast status --show-secrets", None),
        ("standfast status web", Right.VIEW),
        ("standfast report --html -", Right.VIEW),
        ("standfast report --ht=page", None),
        ("standfast config check cluster.conf", None),
        ("standfast service move a/b", Right.SERVICE_CMD),
        ("clusvcadm -e a/b", Right.SERVICE_CMD),
        ("clusvcadm -l --plan", None),
        ("fence_node -U", Right.NODE_CMD),
        ("ccs --json --lsfenceopts /tmp/fence_x", None),
        ("ccs --json --lsfenceopts -h vapp2", None),
        ("ccs --getconf", None),
        ("standfast cluster rollout --reboot --no-wait --limit -- --limit=60", None),
        ("standfast cluster test --peer=record --help", None),
        ("standfast config rollback 7", Right.CONFIG),
        ("ccs --json --lsfenceopts fence_apc", Right.VIEW),
        ("ccs --json --lsresourceopts a --createcluster", None),
        ("standfast boot status --json", Right.VIEW),
        ("standfast boot image build", None),
        ("standfast cluster rollout --reboot --no-wait --without=a,b --limit=60", Right.NODE_CMD),
        ("standfast cluster rollout --reboot --no-wait -- true", None),
        ("standfast cluster rollout --reboot --no-wait --before=unit", None),
        ("standfast cluster rollout --continue", None),
        ("standfast cluster rollout --json --redact", Right.NODE_CMD),
        ("standfast cluster rollout --json", None),
        ("standfast report --bundle", None),
        ("standfast fence disk init sdb", None),
        ("standfast fence --json disk init sdb", None),
        ("standfast fence device set pdu ip=10.1.4.9", Right.CONFIG),
        ("standfast fence device set pdu --node vapp1 passwd@key", None),
        ("standfast fence device set pdu --node vapp1 token=a", None),
        ("standfast fence device set pdu passwd@-", Right.CONFIG),
        ("standfast fence --json device remove pdu", Right.CONFIG),
        ("standfast fence --json", None),
        ("standfast node step", None),
        ("standfast cluster maintenance off --force --yes", Right.NODE_CMD),
        ("standfast storage create a /dev/sdb /srv --lvm=vg --yes", Right.CONFIG),
        ("standfast storage enable dlm", Right.CONFIG),
        ("standfast cluster test --without=a --yes", Right.NODE_CMD),
        ("standfast cluster test --html=report", None),
        ("standfast cluster test --peer=resume", None),
        ("standfast cluster test --ssh-user root", None),
        ("standfast cluster backup", None),
        ("standfast replica status --json", Right.VIEW),
        ("standfast replica reseed db vapp2 --yes", Right.CONFIG),
        ("standfast replica promote db vapp2 --force --yes", Right.CONFIG),
        ("standfast service ban web vapp1 --for 30m", Right.SERVICE_CMD),
        ("standfast service clone web copies=2", Right.CONFIG),
        ("standfast service clone web copies@/etc/motd", None),
        ("standfast service unclone web -f /etc/motd", None),
        ("standfast service unclone web -nf/etc/motd", None),
        ("standfast service unclone web --fil=/etc/motd", None),
        ("standfast lock a -- true", None),
        ("mkqdisk -c sdb -l q", None),
        ("standfast fence drill disk", Right.NODE_CMD),
        ("standfast node pair", None),
        ("standfast why web vapp1", Right.VIEW),
        ("standfast report --events", Right.VIEW),
        ("standfast report --json --events --output web", Right.SERVICE_CMD),
        ("standfast report --bundle --json", Right.CONFIG),
        ("standfast report --json --since 1h --bundle", Right.CONFIG),
        ("standfast report --bundle --json out.tar.gz", None),
        ("standfast report --since 1h --bundle", None),
        ("standfast report --bund", None),
        ("standfast forecast --file -", Right.VIEW),
        ("standfast forecast --file=cluster.conf", None),
        ("standfast fence check --file -", Right.CONFIG),
        ("standfast fence check --last --file -", Right.CONFIG),
        ("standfast fence --file check -", None),
        ("standfast config apply --full-stop -", Right.CONFIG),
        ("standfast config --show-secrets check", None),
        ("standfast lock list", Right.VIEW),
        ("standfast lock list true", None),
        ("standfast lock list -- true", None),
        ("standfast lock run a -- true", None),
        ("standfast service unlock", Right.SERVICE_CMD),
        ("standfast service repair web", Right.SERVICE_CMD),
        ("standfast fence unfence vapp1", Right.NODE_CMD),
        ("standfast cluster quorum expect 1 --yes", Right.NODE_CMD),
        ("standfast cluster quorum add qnetd", None),
        ("standfast node debug on", Right.NODE_CMD),
        ("standfast storage quorum-disk init /dev/sdb --label q --yes", Right.CONFIG),
        ("standfast storage quorum-disk list", Right.CONFIG),
        ("standfast cluster link add vapp1=10.2.0.1", Right.CONFIG),
        ("standfast cluster link set 1 vapp1@key", None),
        ("standfast cluster link list", Right.VIEW),
        ("standfast cluster link list -f cluster.conf", None),
        ("standfast alert test", None),
        ("standfast", None),
        ("/bin/clustat", None),
        ("bash", None),
        ("", None),
    ],
)
def test_command_needs_the_right_to_what_it_does(command: str, right: Right | None) -> None:
    assert get_required_permission(command.split()) is right


def iter_commands(parent: str = "") -> Iterator[str]:
    for word in list_subcommands(parent, with_hidden=True):
        yield (name := f"{parent} {word}".lstrip())
        yield from list_forms(name)
        yield from iter_commands(name)


def test_undeclared_commands_are_denied() -> None:
    undeclared = {name for name in iter_commands() if name not in REMOTE_COMMANDS}
    assert "standfast fence device list" in undeclared
    assert [name for name in undeclared if get_required_permission(name.split())] == []


@pytest.mark.parametrize("name", REMOTE_COMMANDS)
def test_table_lists_only_parameters_that_the_command_declares(name: str) -> None:
    command = load_command(name)
    declared = {flag for option in command.list_options() for flag in option.flags}
    declared |= {f"<{argument.placeholder}>" for argument in command.arguments}
    assert {one for other, form in REMOTE_FORMS if other == name for one in form.allowed} <= declared


def iter_spellings(option: Option) -> Iterator[list[str]]:
    for flag in option.flags:
        for end in range(min(3, len(flag)), len(flag) + 1):
            yield [flag[:end], "-"] if option.placeholder else [flag[:end]]
            yield [f"{flag[:end]}=-" if flag.startswith("--") else f"{flag}-"]


@pytest.mark.parametrize("name", REMOTE_COMMANDS)
def test_no_spelling_of_an_unlisted_option_is_allowed(name: str) -> None:
    forms = [form for other, form in REMOTE_FORMS if other == name]
    listed = {"-h", *(one for form in forms for one in form.allowed)}
    *group, last = name.split()
    lines = [
        line
        for option in load_command(name).list_options()
        if listed.isdisjoint(option.flags)
        for words in iter_spellings(option)
        if words[0].partition("=")[0] not in listed  # an abbreviation that is another option's full name
        for form in forms
        for line in ([*group, last, *form.required, *words], [*group, *words, last, *form.required])
    ]
    assert [line for line in lines if get_required_permission(line)] == []


@pytest.mark.parametrize(
    ("command", "message"),
    [
        (
            "standfast config show --show",
            '--show-secrets of "standfast config show" is not available remotely',
        ),
        ("standfast report --bundle", '"standfast report --bundle" is not available remotely'),
        ("standfast config plan new.conf", "<file> cannot read files on the node"),
        ("standfast node standby --jsno", 'standfast node standby: unknown option "--jsno"'),
    ],
)
def test_refusal_names_the_denied_part(command: str, message: str) -> None:
    with pytest.raises(RemoteAccessError, match=message):
        authorize_remote_command(command.split())


@given(
    st.sampled_from(REMOTE_COMMANDS),
    st.lists(
        st.sampled_from(["--", "-", "help", "-n", "--json", "-h"]) | st.text("-=@/ahnos1 ", max_size=6),
        max_size=5,
    ),
)
def test_any_command_line_gets_a_verdict_that_its_dry_run_shares(name: str, rest: list[str]) -> None:
    words = [*name.split(), *rest]
    if (right := get_required_permission(words)) and (dry_run := convert_to_dry_run(words)):
        assert get_required_permission(dry_run) is right


def test_only_a_file_argument_is_replaced_by_the_sent_text() -> None:
    commands = [
        "standfast config plan -",
        "standfast config check",
        "standfast report --html -",
        "standfast config declare -",
    ]
    assert [authorize_remote_command(one.split()).reads_file for one in commands] == [
        True,
        False,
        False,
        False,
    ]


@pytest.mark.parametrize(
    ("command", "dry_run"),
    [
        ("standfast service disable db", "standfast service disable db -n"),
        ("standfast service disable -- db", "standfast service disable -n -- db"),
        ("clusvcadm -d db", "clusvcadm -d db --plan"),
        ("standfast report --events -n 5", "standfast report --events -n 5"),
        ("clusvcadm -l", None),
        ("fence_ack_manual -O vapp1", None),
        ("standfast node reboot", None),
    ],
)
def test_dry_run_of_a_command(command: str, dry_run: str | None) -> None:
    assert convert_to_dry_run(command.split()) == (dry_run and tuple(dry_run.split()))


def test_every_declared_dry_run_is_an_option_that_changes_nothing() -> None:
    texts = {
        next(one.text for one in load_command(name).list_options() if form.dry_run in one.flags)
        for name, form in REMOTE_FORMS
        if form.dry_run
    }
    assert [text for text in texts if not text.endswith("change nothing")] == []


def test_every_refusal_and_wait_has_its_opt_out_remotely():
    missing = {
        (name, flag)
        for name, _ in REMOTE_FORMS
        for option in load_command(name).list_options()
        for flag in {"--force", "--timeout"}.intersection(option.flags)
        if not any(flag in form.allowed for other, form in REMOTE_FORMS if other == name)
    }
    assert missing == set()
