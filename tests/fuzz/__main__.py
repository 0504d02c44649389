"""./run fuzz: damaged and endless input for everything that reads what others write, for as long as somebody likes."""

import argparse
import logging
import random
import resource
import signal
import sys
import time
import traceback
from itertools import count

from tests.fuzz.reader import Reader
from tests.fuzz.readers import READERS
from tests.fuzz.trial import run_trial

INPUTS = 300  # for one reader in one round
INPUT_S_MAX = 20  # for which one input may keep a reader busy
MEMORY_BYTES_MAX = 4 * 1024**3  # of this process: a reader that takes all of it has no limit
PROGRESS_S = 10.0


class EndlessError(BaseException):
    """One input keeps a reader busy. No Exception: hypothesis would look for shorter ones, and wait for each."""


class Alarm:
    """Ends what one input keeps busy for too long."""

    def __init__(self) -> None:
        self._input = b""
        signal.signal(signal.SIGALRM, self._ring)

    def set(self, data: bytes) -> None:
        """This input begins."""
        self._input = data
        signal.setitimer(signal.ITIMER_REAL, INPUT_S_MAX)

    def _ring(self, _number: int, _frame: object) -> None:
        raise EndlessError(
            f"busy for more than {INPUT_S_MAX} s with {len(self._input)} bytes: {self._input!r}"
        )


def main() -> int:
    """Run until the time is up; 1 where something was found."""
    options = _options()
    resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # as ^C: nothing is left behind
    alarm = Alarm()
    logging.disable()  # readers tell the log what they refuse
    chosen = [reader for reader in READERS if options.reader in (None, reader.name)]
    began_s = told_s = time.monotonic()
    inputs, found = 0, set[str]()
    _say(f"{len(chosen)} readers, seed {options.seed}, {options.minutes:g} min")
    for number, reader in ((number, reader) for number in count(options.seed) for reader in chosen):
        now_s = time.monotonic()
        if now_s > began_s + 60 * options.minutes or len(found) == len(chosen):
            break
        if now_s > told_s + PROGRESS_S:
            told_s = now_s
            _say(f"{(now_s - began_s) / 60:.1f} min: seed {number}, {inputs} inputs, {len(found)} found")
        if reader.name not in found:
            inputs += INPUTS
            if not _is_sound(reader, number, alarm):
                found.add(reader.name)
    _say(f"{inputs} inputs, {len(found)} found")
    return 1 if found else 0


def _say(text: str) -> None:
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="./run fuzz", description=__doc__, allow_abbrev=False)
    parser.add_argument("--minutes", type=float, default=10.0, help="how long (10)")
    parser.add_argument(
        "--seed", type=int, default=random.SystemRandom().randrange(10**6), help="of the first round"
    )
    parser.add_argument(
        "--reader", choices=[reader.name for reader in READERS], metavar="NAME", help="only this one"
    )
    return parser.parse_args()


def _is_sound(reader: Reader, number: int, alarm: Alarm) -> bool:
    """Run one round; what is found is printed with the command that finds it again."""
    try:
        run_trial(reader, number, INPUTS, before_each=alarm.set)
    except Exception, EndlessError:  # noqa: BLE001 - whatever a reader lets through is what is looked for
        words = "".join(traceback.format_exc()).splitlines()
        shown = "\n".join(line if len(line) <= 400 else f"{line[:400]}…" for line in words[-25:])
        again = f"./run fuzz --seed {number} --reader '{reader.name}'"
        _say(f"\nfound: {reader.name}\n{shown}\nagain with: {again}\n")
        return False
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
    return True


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
