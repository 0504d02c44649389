"""The endpoint resource as a program, for its metadata and validation. The daemons perform the checks themselves."""

from collections.abc import Mapping
from typing import TextIO

from standfast.agents import contract


def _require_name(env: Mapping[str, str], _out: TextIO) -> None:
    contract.require_parameter(env, "name", "front")


main = contract.build_agent_entry_point(
    "endpoint", _require_name, contract.validate_noop, contract.validate_noop, _require_name
)


if __name__ == "__main__":
    contract.run(main)
