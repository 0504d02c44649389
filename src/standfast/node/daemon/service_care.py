"""The daemon's parts for its services, put together: their agents, their trees, and what is noticed of them at once."""

import asyncio

from standfast.node.agents.agency import Agency
from standfast.node.agents.newcomers import Newcomers
from standfast.node.control.status_line import is_frozen
from standfast.node.daemon.participant_loop import Owner
from standfast.node.daemon.startup_inputs import Setup
from standfast.node.files.event_history import NodeHistory
from standfast.node.services.all_services import Workshop
from standfast.node.services.gate import Gate
from standfast.node.services.linkwatch import LinkWatch, concerns
from standfast.node.services.trees import Definitions, TreeStore
from standfast.node.services.unitwatch import UnitWatch, unit_of
from standfast.node.services.walker import Walker


class ServiceCare:
    """Who runs the services in one life of the daemon, who finds new agents for them, and who hears of links."""

    def __init__(
        self,
        setup: Setup,
        owner: Owner,
        agency: Agency,
        gate: Gate,
        *,
        history: NodeHistory,
        tasks: asyncio.TaskGroup,
    ) -> None:
        place, me = setup.place, setup.me
        self._owner = owner
        self.newcomers = Newcomers(
            setup.agents, setup.agent_folders, place.descriptions, changed=self._rebuild
        )
        self.workshop = Workshop(
            tasks=tasks,
            walker=Walker(
                agency,
                gate,
                setup.agents.programs,
                output_folder=place.output,
                prefix=place.prefix,
                nodename=me.name,
            ),
            store=TreeStore(place.running, me.boot_id),
            definitions=Definitions(
                setup.agents.metadata, lambda: self.newcomers.look_again(owner.participant.session.document)
            ),
            units=UnitWatch(setup.bus, tasks, self._unit_fell),
            left_over=agency.left_over,
            booted=place.booted,
            boot_id=me.boot_id,
            prefix=place.prefix,
            tell=owner.take,
            note=history.add,
            is_frozen=lambda service: is_frozen(owner.participant, service),
        )
        self.links = LinkWatch(lambda gone: self.workshop.check_now(lambda node: concerns(gone, node)))

    def _unit_fell(self, unit: str) -> None:
        self.workshop.check_now(lambda node: unit_of(node) == unit)

    def _rebuild(self) -> None:
        self.workshop.use(self._owner.participant.session.config)
