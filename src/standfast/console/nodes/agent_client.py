"""The calls that a multi-node operation sends to one paired node, each on a connection of its own."""

from msgspec import Struct

from standfast.console.http_errors import NodeError
from standfast.console.nodes.connection import ClientIdentity, collect_command_output, connect
from standfast.console.nodes.pairing import PairedNode
from standfast.operations.cluster.transport import CommandOutput, NodeCommand
from standfast.wire.management import ricci
from standfast.wire.steps.node_steps import MESSAGE_BYTES_MAX

ANSWER_S_MAX = 60.0
SILENCE_S_MAX = 3600.0  # of a command without a timeout, such as one that waits for services to stop
ALL_RIGHTS = frozenset(ricci.Right)  # the steps of an operation need more permissions than starting it does


class AgentClient(Struct, frozen=True):
    """A paired node's agent, called on behalf of `user`, who connects from `host`. Methods raise NodeError."""

    identity: ClientIdentity
    node: PairedNode
    user: str
    host: str

    async def fetch_greeting(self) -> ricci.Greeting:
        """Return the greeting of a node that still trusts this console."""
        connection = await connect(self.identity, self.node.address, self.node.fingerprint)
        await connection.close()
        if not connection.greeting.paired:
            text = 'it no longer trusts this console; pair it again with the code from "standfast node pair"'
            raise NodeError(text, code="node-not-paired")
        return connection.greeting

    async def request[A](self, call: ricci.Call, kind: type[A]) -> A:
        """Return the first answer of this kind to a call."""
        connection = await connect(self.identity, self.node.address, self.node.fingerprint)
        try:
            return await connection.request(call, kind, ANSWER_S_MAX)
        finally:
            await connection.close()

    async def read_files(self, version: int | None = None) -> ricci.ClusterFiles:
        """Return the node's key and its cluster.conf, or the archived `version` if it has that."""
        call = ricci.ReadFiles(user=self.user, host=self.host, rights=ALL_RIGHTS, version=version)
        return await self.request(call, ricci.ClusterFiles)

    async def run_command(self, command: NodeCommand) -> CommandOutput:
        """Run a command to its end."""
        arguments = ("standfast", *command.arguments)
        call = ricci.RunCommand(
            arguments=arguments, stdin=command.stdin, user=self.user, host=self.host, rights=ALL_RIGHTS
        )
        connection = await connect(self.identity, self.node.address, self.node.fingerprint)
        out, err, status = await collect_command_output(
            connection, call, command.timeout_s or SILENCE_S_MAX, MESSAGE_BYTES_MAX
        )
        return CommandOutput(status, out, err)
