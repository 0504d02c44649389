"""What a PostgreSQL database loses in an adoption, upgrade or restore, and how a plan says so.

Source: the PostgreSQL documentation, CREATE TABLE ("UNLOGGED") and "Logical Replication", "Upgrade".
"""

from collections.abc import Sequence

from standfast.ids import ServiceName
from standfast.text import replace_unprintable
from standfast.wire.accepted_loss import Loss

NAMES_MAX = 20  # in a plan line

# pg_relation_size would wait for a table's lock. A sequence that belongs to a table is reset with it.
UNLOGGED_QUERY = """select format('%I.%s', current_database(), c.oid::regclass) from pg_class c
    where relpersistence = 'u' and (pg_stat_file(pg_relation_filepath(c.oid), true)).size > 0
        and (relkind = 'r' or relkind = 'S' and not exists(select from pg_depend
            where classid = c.tableoid and objid = c.oid and deptype in ('a', 'i')))
    order by 1"""
"""Lists the unlogged tables with data, and the unlogged sequences, of one database. A secondary's start resets them."""

SUBSCRIPTIONS_QUERY = """select format('%I.%I', datname, subname)
    from pg_subscription join pg_database d on d.oid = subdbid order by 1"""


def abbreviate_names(names: Sequence[str], count: int = NAMES_MAX) -> str:
    """Return the first `count` names and the number of the others, or "" if there are none."""
    others = len(names) - count
    return ", ".join(names[:count]) + (f" and {others} more" if others > 0 else "")


def describe_unlogged_loss(tables: str) -> list[str]:
    """Return the plan line for unlogged tables, if there are any."""
    remedy = "to keep their rows, first dump them or run ALTER TABLE ... SET LOGGED"
    return [f"empty the unlogged tables {tables}; {remedy}"] if tables else []


def describe_setback(subscriptions: str) -> list[str]:
    """Return the plan line for the subscriptions of a database that returns to earlier data, if there are any."""
    cause = "whose publishers do not send the discarded changes again"
    return [f"set back the subscriptions {subscriptions}, {cause}"] if subscriptions else []


def describe_unfenced_failover(service: str) -> str:
    """Return the plan line for a database that begins to fail over without fencing."""
    return (
        f"{service} fails over without fencing: until an unreachable primary has stopped, it can answer reads with old "
        "data, feed logical consumers, and accept writes that are then lost (synchronous_commit off or local, "
        "a canceled commit wait, unlogged tables)"
    )


def add_losses(consequence: str, tables: str, subscriptions: str = "") -> str:
    """Return what a plan needs consent for, including its losses."""
    losses = (tables and "empties unlogged tables", subscriptions and "makes subscriptions miss changes")
    *first, last = consequence, *filter(None, losses)
    return f"{', '.join(first)}, and {last}" if first else last


def list_losses(service: ServiceName, tables: str, subscriptions: str = "") -> tuple[Loss, ...]:
    """Return the losses of an adoption or upgrade, which is not meant to discard anything."""
    texts = (
        tables and f"the rows of unlogged tables ({tables}) would be lost",
        subscriptions and f"the subscriptions {subscriptions} would lose their tables and positions",
    )
    return tuple(Loss(service, replace_unprintable(text)) for text in texts if text)
