"""Clusters on corosync that several situations share, one for each module and number of nodes."""

from collections.abc import Iterator

import pytest
from tests.corosync.storm_lab import RigKeeper, need_corosync
from tests.corosync.storm_rig import Rig


@pytest.fixture(scope="module")
def pairs() -> Iterator[RigKeeper]:
    """Keeps a cluster of two nodes; a node that is fenced comes back."""
    need_corosync()
    keeper = RigKeeper(2)
    yield keeper
    keeper.close()


@pytest.fixture(scope="module")
def trios() -> Iterator[RigKeeper]:
    """Keeps a cluster of three nodes; a node that is fenced comes back."""
    need_corosync()
    keeper = RigKeeper(3)
    yield keeper
    keeper.close()


@pytest.fixture
def pair(pairs: RigKeeper) -> Rig:
    """A whole cluster of two nodes whose service runs."""
    return pairs.rig()


@pytest.fixture
def trio(trios: RigKeeper) -> Rig:
    """A whole cluster of three nodes whose service runs."""
    return trios.rig()
