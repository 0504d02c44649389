"""What a new configuration needs at the moment at which it comes into force, worked out before that, in a thread.

For thousands of services it takes seconds. A daemon whose loop stands still for so long gives no sign of life, and the
others fence its node.
"""

import asyncio
from contextlib import suppress

from standfast.cluster.staging import STAGE_MS_MAX, proposed
from standfast.cluster.state import ClusterState, ConfigRequest
from standfast.node.ledger.bookkeeper import changes_in_words
from standfast.node.services.trees import Definitions
from standfast.services.restart_needed import definitions

WAIT_S_MAX = (
    STAGE_MS_MAX / 1000 - 5
)  # from the start of the staging; a node that says nothing in time fails the update


async def prepare_activation(
    state: ClusterState, request_id: str, trees: Definitions, began_s: float
) -> None:
    """Work it out for a proposed configuration; `began_s` is the loop's time at which its staging has begun."""
    request = proposed(state, request_id)
    if not isinstance(request, ConfigRequest):
        return

    def work_out() -> None:  # each keeps what it returns
        definitions(state.config.rm)
        definitions(request.cluster.rm)
        trees.build(request.cluster)
        changes_in_words(state.document, request.document)

    with suppress(TimeoutError):
        async with asyncio.timeout_at(began_s + WAIT_S_MAX):
            await asyncio.to_thread(work_out)
