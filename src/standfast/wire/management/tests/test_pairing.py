import pytest

from standfast.wire.management.pairing import (
    compute_console_proof,
    compute_fingerprint,
    compute_node_proof,
    derive_shared_key,
    format_fingerprint,
    format_pairing_code,
    is_valid_proof,
    normalize_pairing_code,
)

NODE, OTHER = compute_fingerprint(b"node"), compute_fingerprint(b"somebody between")
CONSOLE = compute_fingerprint(b"console")


@pytest.mark.parametrize("typed", ["K7QF-29X1", "k7qf 29xl", " K7QF29XI\n"])
def test_code_is_taken_as_people_write_it(typed: str) -> None:
    assert normalize_pairing_code(typed) == "K7QF29X1"
    assert format_pairing_code(normalize_pairing_code(typed)) == "K7QF-29X1"


@pytest.mark.parametrize("typed", ["", "K7QF", "K7QF-29X1-2", "K7QF-29XU", "K7QF-29Xß"])
def test_invalid_code_is_rejected(typed: str) -> None:
    assert normalize_pairing_code(typed) == ""


def test_proof_holds_for_one_code_and_two_certificates() -> None:
    key = derive_shared_key("K7QF29X1", NODE)
    proofs = [
        compute_console_proof(key, CONSOLE),
        compute_console_proof(key, OTHER),
        compute_console_proof(derive_shared_key("K7QF29X1", OTHER), CONSOLE),
        compute_console_proof(derive_shared_key("K7QF29X2", NODE), CONSOLE),
        compute_node_proof(key, CONSOLE),
    ]
    assert len(set(proofs)) == len(proofs)
    assert [is_valid_proof(proof, proofs[0]) for proof in proofs] == [True, False, False, False, False]


def test_proof_that_is_no_ascii_is_wrong() -> None:
    assert not is_valid_proof("ö", compute_node_proof(b"key", CONSOLE))


def test_fingerprint_reads_as_in_browsers() -> None:
    assert format_fingerprint("00ff10") == "00:FF:10"
