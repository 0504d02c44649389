import io
import json
import time
from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.command_line.dispatch import dispatch_command
from standfast.ricci.consoles import TrustedConsoles
from standfast.ricci.identity import load_or_create_identity
from standfast.ricci.pairing_code import (
    CODE_S,
    WRONG_MAX,
    ActivePairingCode,
    read_active_code,
    record_wrong_attempt,
)
from standfast.ricci.paths import RicciPaths, build_ricci_paths
from standfast.wire.management.pairing import derive_shared_key, format_fingerprint, normalize_pairing_code


@pytest.fixture(name="place")
def _place(tmp_path: Path) -> RicciPaths:
    return build_ricci_paths(str(tmp_path))


def run(place: RicciPaths, *argv: str, to_do: str = "") -> tuple[int, str, str]:
    """Run `standfast node pair`, where `to_do` is left for the agent to run."""
    out, err = io.StringIO(), io.StringIO()
    environ = {"STANDFAST_PREFIX": place.node.prefix, "CMAN_NODENAME": "vapp1"}
    return (
        dispatch_command("standfast node pair", argv, out, err, environ, switch_on=lambda: to_do),
        out.getvalue(),
        err.getvalue(),
    )


def test_code_is_printed_with_all_that_the_console_asks_for(place: RicciPaths) -> None:
    status, out, err = run(place, to_do="Start the agent")
    identity = load_or_create_identity(place.identity, "")
    code = normalize_pairing_code(out.split()[0])
    open_now = read_active_code(place.code)
    assert (status, err) == (0, "")
    assert open_now is not None
    assert open_now.key == derive_shared_key(code, identity.fingerprint)
    assert all(part in out for part in ("vapp1", format_fingerprint(identity.fingerprint), "Start the agent"))
    assert code not in place.code.read_text()


def test_consoles_are_listed_and_removed_by_name_or_fingerprint(place: RicciPaths) -> None:
    assert run(place, "--list") == (0, "No console is paired with this node.\n", "")
    consoles = TrustedConsoles(place.consoles)
    for fingerprint, name in (("aa" * 32, "office"), ("bb" * 32, "home"), ("cc" * 32, "home")):
        consoles.add(fingerprint, name, "10.1.4.5")

    listed = run(place, "--list")[1].splitlines()
    assert [line.split()[:2] for line in listed] == [
        ["CONSOLE", "FROM"],
        ["home", "10.1.4.5"],
        ["home", "10.1.4.5"],
        ["office", "10.1.4.5"],
    ]
    assert 'several consoles are called "home"' in run(place, "--remove", "home")[2]
    assert (
        'no console is called "shed"; this node trusts: "home", "home", "office"'
        in run(place, "--remove", "shed")[2]
    )
    assert run(place, "--remove", "BB:BB:BB")[0] == 0
    assert run(place, "--remove", "office")[0] == 0
    assert [c["fingerprint"] for c in json.loads(run(place, "--list", "--json")[1])] == ["cc" * 32]


def test_console_whose_note_is_damaged_is_still_one_that_can_be_removed(place: RicciPaths) -> None:
    consoles = TrustedConsoles(place.consoles)
    consoles.add("ab" * 32, "office", "10.1.4.5")
    next(place.consoles.iterdir()).write_text("{")
    assert consoles.trusts("ab" * 32)
    assert run(place, "--remove", "ababab")[0] == 0
    assert not consoles.trusts("ab" * 32)


def test_key_that_is_damaged_is_not_recreated_in_silence(place: RicciPaths) -> None:
    run(place)
    place.identity.write_text("none")
    status, _, err = run(place)
    assert status == 1
    assert "pair every console again" in err
    assert place.identity.read_text() == "none"


def test_code_ends_with_its_time_and_with_too_many_guesses(place: RicciPaths) -> None:
    run(place)
    code = read_active_code(place.code)
    assert code is not None
    record_wrong_attempt(place.code, replace(code, wrong=WRONG_MAX - 1))
    assert read_active_code(place.code) is None
    now_ms = time.time_ns() // 1_000_000
    for ends_ms in (now_ms - 1, now_ms + 2 * CODE_S * 1000):  # the latter: the clock was put back
        record_wrong_attempt(place.code, ActivePairingCode(code.key, ends_ms))
        assert read_active_code(place.code) is None


def test_user_other_than_root_is_refused(place: RicciPaths) -> None:
    place.node.state_dir.parent.mkdir(parents=True)
    place.node.state_dir.write_text("in the way")
    status, out, err = run(place)
    assert (status, out) == (1, "")
    assert "cannot read or create the agent's key" in err
