"""The maintenance part of `reconcile`: probing this node's services for a request."""

from standfast.cluster.maintenance.lease_suspension import is_rearming
from standfast.cluster.maintenance.requests import find_node_survey
from standfast.cluster.participant_effects import (
    SurveyServices,
)
from standfast.cluster.reconciliation import Reconciliation
from standfast.cluster.replication.releases import (
    reset_newer_protocol_fields,
)


def reconcile_survey(step: Reconciliation) -> None:
    """Begin or report the survey that a request is waiting for."""
    if not step.state.requests:
        return
    (key, scope), survey = find_node_survey(step.state, step.member.nodeid), step.own_work.survey
    if not key or step.own_work.surveying or is_rearming(step.state, step.member, step.own_work):
        return
    if survey is None or (survey.key, survey.scope) != (key, scope):
        step.tasks.append(SurveyServices(key, scope))
    elif step.member.survey != (survey := reset_newer_protocol_fields(survey, step.state.protocol)):
        step.facts.append(survey)
