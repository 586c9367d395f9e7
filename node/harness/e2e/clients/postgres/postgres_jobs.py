"""The ways of three drivers to write and read, for TestDriverValues: postgres_jobs.py psycopg3|psycopg2|asyncpg."""

import asyncio
import datetime
import decimal
import io
import ipaddress
import json
import sys
import uuid
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from jobs import BATCH, batches, serve


def parse_interval(text):
    days, _, clock = text.split()
    hours, minutes, seconds = clock.split(":")
    return datetime.timedelta(int(days), hours=int(hours), minutes=int(minutes), seconds=float(seconds))


PARSE = {
    **dict.fromkeys(["int", "int2", "int4", "int8"], int),
    "float4": float, "float8": float, "numeric": decimal.Decimal, "bool": "true".__eq__, "bytea": bytes.fromhex,
    "uuid": uuid.UUID, "inet": ipaddress.ip_address, "interval": parse_interval,
    "date": datetime.date.fromisoformat, "time": datetime.time.fromisoformat,
    "timestamp": datetime.datetime.fromisoformat, "timestamptz": datetime.datetime.fromisoformat,
}
SHOW = {"bytea": lambda v: v.hex(), "interval": lambda v: f"{v.days} days {v % datetime.timedelta(1)}"}
conn = None


def to_driver(t, v):
    if v is None:
        return None
    return [to_driver(t["of"][0], e) for e in v] if "of" in t else PARSE.get(t["kind"], str)(v)


def from_driver(t, v):
    if v is None:
        return None
    if isinstance(v, dict):
        return json.dumps(v)
    return [from_driver(t["of"][0], e) for e in v] if "of" in t else SHOW.get(t["kind"], str)(v)


def url(job):
    return f"postgresql://ann@{job['host']}:{job['port']}/store?sslmode=disable"


def insert(job, marker="%s"):
    return job["statement"] + "(" + ", ".join(marker.format(n + 1) for n in range(len(job["columns"]))) + ")"


def select(job, marker="%s"):
    return job["statement"].replace("?", marker)


def in_threads(write, rows):
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(write, rows))


def with_psycopg3():
    import psycopg
    from psycopg.rows import dict_row
    from psycopg.types.json import Json, Jsonb

    PARSE.update(json=lambda s: Json(json.loads(s)), jsonb=lambda s: Jsonb(json.loads(s)))

    def connect(job):
        global conn
        conn = psycopg.connect(url(job), autocommit=True, row_factory=dict_row)

    def singly(marker, job, rows):
        for row in rows:
            conn.execute(insert(job, marker), row)

    def many(marker, job, rows):
        conn.cursor().executemany(insert(job, marker), rows)

    def pipeline(job, rows):
        for some in batches(rows):
            with conn.pipeline():
                singly("%s", job, some)

    def transaction(job, rows):
        with conn.transaction():
            many("%s", job, rows)

    def copy(options, job, rows):
        with conn.cursor().copy(f"COPY {job['table']} FROM STDIN {options}") as target:
            target.set_types(["int4" if c["declared"] == "int" else c["declared"] for c in job["columns"]])
            for row in rows:
                target.write_row(row)

    def server_cursor(binary, job):
        with conn.transaction(), conn.cursor("pages", binary=binary) as cursor:
            cursor.itersize = job["pageSize"]
            yield from cursor.execute(select(job), [job["run"]])

    serve(
        connect, to_driver, from_driver,
        write={
            "executemany": partial(many, "%s"), "executemany binary": partial(many, "%b"),
            "execute text": partial(singly, "%t"), "execute binary": partial(singly, "%b"), "pipeline": pipeline,
            "executemany in a transaction": transaction,
            "threads": lambda job, rows: in_threads(lambda row: conn.execute(insert(job), row), rows),
            "ClientCursor": lambda job, rows: psycopg.ClientCursor(conn).executemany(insert(job), rows),
            "COPY rows": partial(copy, ""), "COPY binary": partial(copy, "(FORMAT binary)"),
        },
        read={
            "prepared text": lambda job: conn.execute(select(job), [job["run"]], prepare=True),
            "prepared binary": lambda job: conn.execute(select(job), [job["run"]], prepare=True, binary=True),
            "server cursor text": partial(server_cursor, False), "server cursor binary": partial(server_cursor, True),
            "stream": lambda job: conn.cursor().stream(select(job), [job["run"]]),
        },
        first={"fetchone": lambda job: filter(None, [conn.execute(select(job), [job["run"]]).fetchone()])},
    )


def with_psycopg2():
    import psycopg2
    from psycopg2 import extras

    extras.register_uuid()
    del PARSE["inet"]

    def connect(job):
        global conn
        conn = psycopg2.connect(url(job), cursor_factory=extras.RealDictCursor)

    def query(name, job):
        with conn, conn.cursor(name) as cursor:
            cursor.itersize = job["pageSize"]
            cursor.execute(select(job), [job["run"]])
            yield from cursor

    def copy(job, _):
        conn.cursor().copy_expert(f"COPY {job['table']} FROM STDIN", io.StringIO("".join(job["texts"])))

    def committed(way, job, rows):
        with conn:
            way(job, rows)

    write = {
        "executemany": lambda job, rows: conn.cursor().executemany(insert(job), rows),
        "execute_batch": lambda job, rows: extras.execute_batch(conn.cursor(), insert(job), rows, BATCH),
        "execute_values": lambda job, rows: extras.execute_values(conn.cursor(), job["statement"] + "%s", rows),
        "threads": lambda job, rows: in_threads(lambda row: conn.cursor().execute(insert(job), row), rows),
        "COPY text": copy,
    }
    serve(
        connect, to_driver, from_driver,
        write={name: partial(committed, way) for name, way in write.items()},
        read={"cursor": partial(query, None), "named cursor": partial(query, "pages")},
        first={},
    )


def with_asyncpg():
    import asyncpg

    wait = asyncio.new_event_loop().run_until_complete

    def connect(job):
        global conn
        conn = wait(asyncpg.connect(url(job)))

    def cursor(job):
        transaction = conn.transaction()
        wait(transaction.start())
        try:
            rows = aiter(conn.cursor(select(job, "$1"), job["run"], prefetch=job["pageSize"]))
            while row := wait(anext(rows, None)):
                yield row
        finally:
            wait(transaction.rollback())

    serve(
        connect, to_driver, from_driver,
        write={
            "execute": lambda job, rows: [wait(conn.execute(insert(job, "${}"), *row)) for row in rows],
            "executemany": lambda job, rows: wait(conn.executemany(insert(job, "${}"), rows)),
            "COPY binary": lambda job, rows: wait(conn.copy_records_to_table(job["table"], records=rows)),
            "COPY text": lambda job, _: wait(conn.copy_to_table(job["table"], source=io.BytesIO("".join(job["texts"]).encode()))),
        },
        read={"fetch": lambda job: wait(conn.fetch(select(job, "$1"), job["run"])), "cursor": cursor},
        first={"fetchrow": lambda job: filter(None, [wait(conn.fetchrow(select(job, "$1"), job["run"]))])},
    )


{"psycopg3": with_psycopg3, "psycopg2": with_psycopg2, "asyncpg": with_asyncpg}[sys.argv[1]]()
