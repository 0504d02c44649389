"""Every built-in agent has a readiness check, and directives are read as servers write them."""

from hypothesis import given
from hypothesis import strategies as st

from standfast.agents.readiness.config_files import find_values
from standfast.agents.readiness.service_check import IDLE_NODE_CHECKS, SOFTWARE_CHECKS, TYPES_WITHOUT_CHECK
from standfast.resources.builtin import DECLARATIONS


def test_every_built_in_agent_has_a_check() -> None:
    assert DECLARATIONS.keys() - {*SOFTWARE_CHECKS, *IDLE_NODE_CHECKS, *TYPES_WITHOUT_CHECK} == set()


@given(
    st.text("ab/.*", min_size=1),
    st.sampled_from(("include {};", '\tInclude "{}"', "include = '{}' # why", "include={}")),
)
def test_value_of_a_directive_is_found_in_each_notation(value: str, line: str) -> None:
    assert find_values(f"# include x\nincluded y\n{line.format(value)}\n", "include") == [value]
