"""The time of a failure that the power probe has detected."""

from standfast.ledger.probed_losses import correct_probed_losses
from standfast.wire.ledger import FOUND_OFF, LedgerLine


def make_loss(at_ms, node):
    return LedgerLine(id="", at_ms=at_ms, event="member.lost", subject=node, silent_ms=4620, unsure_ms=180)


def test_only_the_loss_that_follows_the_probe_gets_its_silence():
    probe = LedgerLine(id="", at_ms=100_000, event=FOUND_OFF, subject="a", unsure_ms=700)
    lines = [
        make_loss(50_000, "a"),
        probe,
        make_loss(100_050, "a"),
        make_loss(100_060, "b"),
        make_loss(150_000, "a"),
    ]

    found = [(line.silent_ms, line.unsure_ms) for line in correct_probed_losses(lines) if line is not probe]

    assert found == [(4620, 180), (450, 300), (4620, 180), (4620, 180)]
