"""What every operation has in common: a request, its plan and its result.

The command line parses its arguments into an operation and renders the plan and the result. The console, the REST API and
Ansible run those commands on a node. Nothing in this package prints or knows a command's options.
"""

from collections.abc import Callable, Mapping
from typing import Protocol

from msgspec import Struct

from standfast.operations.daemon_client import DaemonRequestSender


class Reporter(Protocol):
    """Receives what an operation has to say while it runs."""

    def report(self, text: str) -> None:
        """Show progress."""

    def warn(self, text: str) -> None:
        """Show a problem that does not stop the operation."""


class Context(Struct, frozen=True, kw_only=True):
    """What an operation works with. `environ` selects the local node's files, and `ask` reaches its daemon."""

    ask: DaemonRequestSender
    environ: Mapping[str, str]
    reporter: Reporter
    is_brief: bool = False  # a person reads the output, which need not keep its released texts
    is_dry_run: bool = False  # `plan` also runs the checks that `execute` makes just before it acts


class Operation[Plan, Result](Protocol):
    """A request of an administrator. A dry run is `plan` alone, so a preview cannot differ from the action."""

    def plan(self, context: Context) -> Plan:
        """Return what `execute` would do, and change nothing. Raises StandfastError if the request is refused."""

    def execute(self, context: Context, plan: Plan) -> Result:
        """Carry out a plan of this request that the administrator has accepted. Raises StandfastError."""


def make_loss_warner(context: Context) -> Callable[[str], None]:
    """Return the `warn` of `require_force` for a service command, whose reporter adds no label."""
    return lambda text: context.reporter.warn(f"warning: {text}")
