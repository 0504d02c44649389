"""What an administrator and the WAL archive do to the database before a round's faults."""

from random import Random

from tests.torture.operations import inject_fault
from tests.torture.postgresql.trial import MISTAKE, DatabaseTrial
from tests.torture.postgresql.workload import HOME

DISTRIBUTION_S = 8  # long enough for the standbys to fetch the primary's files
PROTECTION_S = 30

# By file. postgresql.conf includes tuning.conf.
MISTAKES = (
    ("postgresql.conf", "shared_bufers = 8MB"),
    ("tuning.conf", "work_mem = plenty"),
    ("tuning.conf", "this is not a setting"),
    ("postgresql.conf", "include 'missing.conf'"),
    ("tuning.conf", "shared_preload_libraries = 'missing'"),
    ("pg_hba.conf", "host all nobody samenet tust"),
)


def edit_settings(trial: DatabaseTrial, rng: Random) -> None:
    """Change a setting on the primary, or raise a limit that the standbys need too."""
    trial.connections += rng.choice((0, 1))
    line = rng.choice((f"work_mem = {rng.randint(1, 8)}MB", f"max_connections = {trial.connections}"))
    _append_line(trial, rng, rng.choice(("postgresql.conf", "tuning.conf")), line)


def edit_settings_wrongly(trial: DatabaseTrial, rng: Random) -> None:
    """Make a mistake, which the administrator corrects only when the faults end."""
    file, line = rng.choice(MISTAKES)
    trial.mistaken.add(trial.judge.writable)
    trial.counts["wrong edit"] += 1
    _append_line(trial, rng, file, f"{line} {MISTAKE}")


def _append_line(trial: DatabaseTrial, rng: Random, file: str, line: str) -> None:
    trial.run_shell(trial.judge.writable, f'echo "{line}" >>{HOME}/data/{file}')
    trial.reload_server(trial.judge.writable)
    trial.watch(rng.choice((0, DISTRIBUTION_S, DISTRIBUTION_S)))


def delay_archive(trial: DatabaseTrial, rng: Random) -> None:
    """Leave the primary with WAL that it has not archived."""
    inject_fault(trial, "archive", rng.choice(("outage", "slow")))
    for _ in range(rng.randint(1, 4)):
        trial.switch_wal()
        trial.watch(0.3)


def renew_slots(trial: DatabaseTrial, rng: Random) -> None:
    """Make the client replace its numbered slots, so that the next fault finds them seconds old, or just protected."""
    old = set(trial.judge.protected)
    inject_fault(trial, "slots", "renewal")

    def are_protected() -> bool:
        replicas = trial.read_replicas(trial.judge.writable)
        return bool(replicas and set(replicas.protected_slots) - old and not replicas.unprotected_slots)

    trial.watch(rng.choice((1, 3, PROTECTION_S, PROTECTION_S)), until=are_protected)
    trial.log(f"      the new slots are {'protected' if are_protected() else 'not protected yet'}")


def change_nothing(trial: DatabaseTrial, rng: Random) -> None:
    pass


EDITS = {change_nothing: 3, edit_settings: 2, edit_settings_wrongly: 2, delay_archive: 3}
