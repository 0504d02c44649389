"""Looking names up: no command waits for a name server that does not answer."""

import threading

from standfast.this_machine.host_lookup import THREADS_MAX, resolve_with_timeout


def test_name_that_this_machine_knows_has_its_addresses() -> None:
    found = resolve_with_timeout(["localhost", "nowhere.invalid"])
    assert "127.0.0.1" in found["localhost"]
    assert found.get("nowhere.invalid", ()) == ()


def test_name_whose_server_does_not_answer_is_left_out() -> None:
    answered = threading.Event()

    def look(name: str) -> tuple[str, ...]:
        if name == "slow":
            answered.wait()
        return ("10.1.4.201",)

    try:
        assert resolve_with_timeout(["slow", "vapp1"], look, limit_s=0.5) == {"vapp1": ("10.1.4.201",)}
    finally:
        answered.set()


def test_few_threads_resolve_all_names_of_a_large_cluster() -> None:
    found = resolve_with_timeout(
        [f"n{n}" for n in range(129)], lambda _: (str(threading.get_native_id()),), limit_s=30
    )
    assert len(found) == 129
    assert len(set(found.values())) <= THREADS_MAX
