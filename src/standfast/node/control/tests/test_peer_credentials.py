"""What users may ask of the daemon, by their groups."""

import os

import pytest

from standfast.node.control.peer_credentials import (
    AccessLevel,
    OperatorGroups,
    PeerCredentials,
    get_access_level,
)

SOMEBODY = 4_000_000
HERE = OperatorGroups(operators=10, services=20, locks=40)


@pytest.mark.parametrize(
    ("uid", "gids", "groups", "rights"),
    [
        (0, set(), HERE, AccessLevel.ALL),
        (os.getuid(), set(), HERE, AccessLevel.ALL),
        (SOMEBODY, {10, 20}, HERE, AccessLevel.ALL),
        (SOMEBODY, {20}, HERE, AccessLevel.SERVICES),
        (SOMEBODY, {20, 40}, HERE, AccessLevel.SERVICES),
        (SOMEBODY, {40}, HERE, AccessLevel.LOCKS),
        (SOMEBODY, {30}, HERE, AccessLevel.READ_ONLY),
        (SOMEBODY, {10, 20}, OperatorGroups(None, None), AccessLevel.READ_ONLY),
    ],
)
def test_user_has_the_permissions_of_its_groups(
    uid: int, gids: set[int], groups: OperatorGroups, rights: AccessLevel
) -> None:
    assert get_access_level(PeerCredentials(uid=uid, gids=frozenset(gids)), groups) is rights
