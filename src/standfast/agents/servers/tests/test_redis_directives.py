"""Parsing the persistence settings of a redis.conf."""

from hypothesis import given
from hypothesis import strategies as st

from standfast.agents.servers.redis_persistence import parse_directives


@given(st.text())
def test_directive_is_found_after_any_text(text: str) -> None:
    found = list(parse_directives(f'dir {text}\n  DIR "/srv/my data"\n# dir /old\nmasterauth secret'))
    assert found[-1] == ("dir", "/srv/my data")
