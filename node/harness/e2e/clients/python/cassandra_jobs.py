"""The ways of cassandra-driver to write and read, for TestDriverValues."""

import datetime
import decimal
import functools
import uuid

from cassandra import ConsistencyLevel
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
from cassandra.concurrent import execute_concurrent_with_args
from cassandra.policies import WhiteListRoundRobinPolicy
from cassandra.query import BatchStatement, BatchType, SimpleStatement, dict_factory
from cassandra.util import Date, Duration, Time
from jobs import batches, serve

EPOCH = datetime.datetime.fromisoformat("1970-01-01")  # the driver's timestamps have no zone
MILLISECOND = datetime.timedelta(milliseconds=1)
PARSE = {
    **dict.fromkeys(["tinyint", "smallint", "int", "bigint", "varint"], int),
    "float": float, "double": float, "decimal": decimal.Decimal, "boolean": "true".__eq__, "blob": bytes.fromhex,
    "uuid": uuid.UUID, "timeuuid": uuid.UUID, "date": lambda s: Date(int(s)), "time": lambda s: Time(int(s)),
    "timestamp": int, "duration": lambda s: Duration(*map(int, s.split())),
}
SHOW = {
    "blob": bytes.hex, "date": lambda v: v.days_from_epoch, "time": lambda v: v.nanosecond_time,
    "timestamp": lambda v: round((v - EPOCH) / MILLISECOND), "duration": lambda v: f"{v.months} {v.days} {v.nanoseconds}",
}
session = None


def parts(convert, t, values):
    return [convert(t["of"][i % len(t["of"])], v) for i, v in enumerate(values)]


def to_driver(t, v):
    if v is None:
        return None
    if t["kind"] == "map":
        return dict(parts(to_driver, t, pair) for pair in v)
    return parts(to_driver, t, v) if "of" in t else PARSE.get(t["kind"], str)(v)


def from_driver(t, v):
    if v is None:
        return None
    if t["kind"] == "map":
        return [parts(from_driver, t, pair) for pair in v.items()]
    return parts(from_driver, t, v) if "of" in t else str(SHOW.get(t["kind"], str)(v))


def connect(job):
    global session
    if session:
        session.cluster.shutdown()
    prepare.cache_clear()
    profile = ExecutionProfile(
        WhiteListRoundRobinPolicy([job["host"]]), consistency_level=ConsistencyLevel.QUORUM, request_timeout=60,
        row_factory=dict_factory,
    )
    session = Cluster(
        [job["host"]], job["port"], protocol_version=job["protocol"], compression=job.get("compression", False),
        execution_profiles={EXEC_PROFILE_DEFAULT: profile}, schema_metadata_enabled=False, connect_timeout=60,
        control_connection_timeout=60,
    ).connect("shop")


@functools.cache
def prepare(statement):
    return session.prepare(statement)


def insert(job):
    return prepare(job["statement"] + "(" + ", ".join("?" * len(job["columns"])) + ")")


def in_batches(kind, job, rows):
    for some in batches(rows):
        batch = BatchStatement(kind)
        batch.add_all([insert(job)] * len(some), some)
        session.execute(batch)


def select(job, **options):
    bound = prepare(job["statement"]).bind([job["run"]])
    bound.fetch_size = job["pageSize"]
    return session.execute(bound, **options)


def unprepared(job):
    return session.execute(SimpleStatement(job["statement"].replace("?", "%s"), fetch_size=job["pageSize"]), [job["run"]])


def by_paging_state(job):
    page = select(job)
    yield from page.current_rows
    while page.paging_state:
        page = select(job, paging_state=page.paging_state)
        yield from page.current_rows


serve(
    connect, to_driver, from_driver,
    write={
        "prepared": lambda job, rows: [session.execute(insert(job), row) for row in rows],
        "literals": lambda job, _: [session.execute(text) for text in job["texts"]],
        "logged batch": functools.partial(in_batches, BatchType.LOGGED),
        "unlogged batch": functools.partial(in_batches, BatchType.UNLOGGED),
        "concurrent": lambda job, rows: execute_concurrent_with_args(session, insert(job), rows),
    },
    read={"iterator": select, "paging state": by_paging_state, "unprepared": unprepared},
    first={"one": lambda job: filter(None, [select(job).one()])},
)
