"""Inserts numbered rows, and prints the number and time of each one that is acknowledged. Arguments: CONNINFO TABLE.

It reconnects within the process, so that the start of a program is no part of a measured outage.
"""

import itertools
import sys
import time
from contextlib import suppress

import psycopg

INTERVAL_S = 0.02
RECONNECT_S = 0.01


def write_rows(conninfo: str, table: str) -> None:
    """Write until the process is killed. No number is repeated."""
    numbers = itertools.count(1)
    while True:
        with suppress(psycopg.Error), psycopg.connect(conninfo, autocommit=True) as connection:
            for number in numbers:
                connection.execute(f"insert into {table} values ({number})".encode())
                print(number, time.monotonic(), flush=True)
                time.sleep(INTERVAL_S)
        time.sleep(RECONNECT_S)


if __name__ == "__main__":
    write_rows(*sys.argv[1:])
