"""The default texts that `apply` stores are part of the digest: rewording one splits a mixed-release cluster."""

from importlib.resources import files

import pytest


@pytest.mark.parametrize(
    ("path", "source"),
    [
        ("cluster/rollout/rollout_state.py", 'or "it was stopped"'),
        ("cluster/apply.py", 'request.text or "failed"'),
        ("fencing/results.py", 'or "failed"'),
        ("cluster/state.py", 'f"node {nodeid}"'),
    ],
)
def test_default_text_is_frozen(path, source):
    assert source in files("standfast").joinpath(path).read_text()
