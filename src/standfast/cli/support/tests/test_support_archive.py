"""Bad input gets a sentence, nothing is half written, and no password that this machine knows of is forgotten."""

import errno
import io
import os
from pathlib import Path

import pytest

from standfast.cli.ledger.query_context import QueryContext
from standfast.cli.support.archive import (
    ArchiveEntry,
    build_archive,
)
from standfast.cli.support.node_diagnostics import filter_log_since, read_tail
from standfast.cli.support.passwords import collect_local_passwords
from standfast.command_line.dispatch import dispatch_command
from standfast.this_machine.new_file import ArchiveError, check_destination, write_new_file
from standfast.wire.paths import paths_under

CONF = """<cluster name="c" config_version="2"><fencedevices>
<fencedevice name="a" agent="fence_apc" passwd="in-file"/>
<fencedevice name="b" agent="fence_apc" passwd_script="{script}"/>
<fencedevice name="c" agent="fence_apc" passwd_file="{file}"/>
<fencedevice name="d" agent="fence_apc" passwd_script="/nowhere/tell"/>
</fencedevices></cluster>"""


@pytest.fixture
def prefix(tmp_path: Path) -> Path:
    """A node with its cluster.conf, and with one that was in force before."""
    script, file = tmp_path / "tell", tmp_path / "password"
    script.write_text("#!/bin/sh\necho from-script\n")
    script.chmod(0o700)
    file.write_text("from-file\n")
    paths = paths_under(str(tmp_path))
    Path(paths.cluster_conf).parent.mkdir(parents=True)
    Path(paths.cluster_conf).write_text(CONF.format(script=script, file=file))
    Path(paths.versions).mkdir(parents=True)
    Path(paths.versions, "1.conf").write_text('<cluster name="c"><broken passwd="of-old"')
    return tmp_path


def environment(prefix: Path) -> dict[str, str]:
    return {"PATH": os.environ["PATH"], "STANDFAST_PREFIX": str(prefix)}


def run(prefix: Path, *words: str, answer: bool = True) -> tuple[int, str, str]:
    out, err = io.StringIO(), io.StringIO()
    here = QueryContext(str(prefix), lambda: 1_797_989_533_000)
    status = dispatch_command(
        "standfast report --bundle",
        words,
        out,
        err,
        environment(prefix),
        here=here,
        stdin=io.StringIO("yes" if answer else "no"),
    )
    return status, out.getvalue(), err.getvalue()


def test_every_password_of_this_machine_is_known(prefix: Path) -> None:
    found = collect_local_passwords(environment(prefix))
    assert found.known == {"in-file", "from-script", "from-file", "of-old"}
    (remark,) = found.remarks
    assert remark.startswith("/nowhere/tell returned no password")


def test_declined_confirmation_writes_no_file(prefix: Path) -> None:
    status, out, err = run(prefix, str(prefix / "a.tar.gz"), answer=False)
    assert (status, err) == (1, "standfast report --bundle: nothing was written\n")
    assert "Passwords are redacted." in out
    assert not list(prefix.glob("*a.tar.gz*"))


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (("{prefix}/tell",), "already exists; name another file"),
        (
            ("{prefix}/no/a.tar.gz",),
            "directory {prefix}/no does not exist; create it with: mkdir -p {prefix}/no",
        ),
        (("--since", "soon"), '"soon" is not a valid time'),
        (("a", "b"), 'unexpected argument "b"'),
        (("--sins",), 'unknown option "--sins"; did you mean "--since"?'),
    ],
)
def test_bad_input_gets_a_sentence_before_anything_is_gathered(
    prefix: Path, words: tuple[str, ...], said: str
) -> None:
    status, out, err = run(prefix, *(word.format(prefix=prefix) for word in words))
    assert (status, out) == (1, "")
    assert said.format(prefix=prefix) in err


def test_configuration_that_cannot_be_read_ends_it(prefix: Path) -> None:
    conf = Path(paths_under(str(prefix)).cluster_conf)
    conf.unlink()
    conf.mkdir()
    status, _, err = run(prefix)
    assert status == 1
    assert err.endswith("Is a directory; it is needed to redact passwords, so run this as root\n")


def test_archive_is_new_and_its_owners_alone(tmp_path: Path) -> None:
    path = tmp_path / "a.tar.gz"
    check_destination(path)
    write_new_file(path, build_archive("a", [ArchiveEntry("README.txt", b"x")], 0))
    assert path.stat().st_mode & 0o777 == 0o600
    with pytest.raises(ArchiveError, match="already exists"):
        write_new_file(path, b"")
    assert [file.name for file in tmp_path.iterdir()] == ["a.tar.gz"]


def test_full_disk_gets_nothing() -> None:
    full = Path("/dev/shm")
    room = os.statvfs(full)
    if not room.f_blocks:
        pytest.skip("that has no limit here")

    class Long(bytes):
        def __len__(self) -> int:
            return room.f_bavail * room.f_frsize + 1

    with pytest.raises(ArchiveError, match=f"{os.strerror(errno.ENOSPC)}; it needs .* nothing was written"):
        write_new_file(full / "standfast-test.tar.gz", Long())
    assert not list(full.glob("*standfast-test*"))


def test_log_begins_with_the_time_that_matters(tmp_path: Path) -> None:
    log = tmp_path / "log"
    log.write_text("1970-01-01T00:00:05.1 INFO old\n  more\n2026-05-01T00:00:00.1 INFO new\n")
    assert filter_log_since(log.read_text(), 200_000) == "2026-05-01T00:00:00.1 INFO new\n"
    assert filter_log_since("Dec 23 corosync\n", 200_000) == "Dec 23 corosync\n"
    assert read_tail(log, 35) == "2026-05-01T00:00:00.1 INFO new\n"
