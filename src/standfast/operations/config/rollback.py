"""Undoes a configuration change after which a service does not run."""

from collections.abc import Callable

from msgspec.structs import replace

from standfast.conf.edit.refusals import make_edit_error
from standfast.conf.edit.service_edits import list_services
from standfast.conf.instances import get_configured_name
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse
from standfast.ids import ServiceName
from standfast.operations.config.archive import open_archive
from standfast.operations.config.change import ChangeConfig, ConfigChange
from standfast.operations.config.documents import CONF_NAME, get_config_version
from standfast.operations.daemon_client import DaemonRequestSender
from standfast.operations.operation import Context
from standfast.wire.control.config import GetPlan, UpdateConfig
from standfast.wire.control.config_plan import Plan
from standfast.wire.control.protocol import Answer, Call


def list_services_at_risk(context: Context, plan: Plan) -> set[str]:
    """Return the services whose failure is due to a change: those in its plan that are new or were running.

    A plan also retries services that were failing before, which a rollback would not repair. Raises StandfastError.
    """
    known = list_services(_read_version(context, plan.old))
    steps = ((get_configured_name(ServiceName(service.service)), service) for service in plan.services)
    return {
        name
        for name, service_plan in steps
        if service_plan.before or name.removeprefix("service:") not in known
    }


def roll_back_change(context: Context, plan: Plan) -> ConfigChange:
    """Activate the version that preceded an activated plan, unless another has followed it. Raises StandfastError."""

    def restore_version(active: Document) -> Document:
        if (version := get_config_version(active)) != plan.new:
            raise make_edit_error(
                f"nothing was rolled back, because that would also undo version {version}; see: standfast config history"
            )
        return _read_version(context, plan.old)

    context = replace(context, ask=mark_as_rollback(context.ask, plan.old))
    operation = ChangeConfig(
        edit=restore_version, is_verbatim=True, review=lambda _: None
    )  # a crash loop keeps changing the plan
    change = operation.plan(context)
    return operation.execute(context, change)


def mark_as_rollback(ask: DaemonRequestSender, version: int) -> DaemonRequestSender:
    """Return a sender whose plans and updates also restore the decisions that applied with `version`."""

    def send(
        call: Call, *, timeout_s: float | None = None, progress: Callable[[str], None] | None = None
    ) -> Answer:
        marked = replace(call, restores=version) if isinstance(call, GetPlan | UpdateConfig) else call
        return ask(marked, timeout_s=timeout_s, progress=progress)

    return send


def _read_version(context: Context, version: int) -> Document:
    try:
        return parse(CONF_NAME, open_archive(context.environ).read(version).require_secrets())
    except OSError as error:
        raise make_edit_error(
            f"cannot read version {version}: {error.strerror}; on another node, run: standfast config rollback {version}"
        ) from error
