"""A request to suspend or resume management is abandoned when its client closes the control socket."""

import asyncio

from standfast.cluster.participant_events import RequestAbandoned
from standfast.cluster.state import MaintenanceRequest
from standfast.node.control.control_socket import ControlServer, open_control_socket
from standfast.node.control.operator_requests import PendingRequests
from standfast.node.control.tests.test_call_gate import Gate
from standfast.node.descriptor_reserve import DescriptorReserve
from standfast.wire.control import protocol as control
from standfast.wire.control.maintenance import ChangeMaintenance, MaintenanceAction


def test_only_a_closed_connection_abandons_its_request(tmp_path):
    async def run():
        path, events = tmp_path / "s", asyncio.Queue()
        requests = PendingRequests(1, "life", events.put_nowait)

        def handle(call, _access_level, reply):
            request = MaintenanceRequest(id=requests.create_id(), asked_by=1, action=call.action)
            requests.submit(request, lambda _: reply(control.Acknowledged()))

        async def submit():
            _, writer = await asyncio.open_unix_connection(path)
            writer.write(control.encode_call(ChangeMaintenance(action=MaintenanceAction.OFF)))
            return writer, (await events.get()).request.id

        server = ControlServer(
            path,
            open_control_socket(path),
            Gate().gate,
            handle_call=handle,
            reserve=DescriptorReserve(),
            handle_application_call=print,
        )
        await server.start()
        half_closed, first = await submit()
        half_closed.write_eof()
        closed, second = await submit()
        closed.close()
        assert await events.get() == RequestAbandoned(second)
        half_closed.close()
        assert await events.get() == RequestAbandoned(first)
        await server.close(0)

    asyncio.run(asyncio.wait_for(run(), 30))
