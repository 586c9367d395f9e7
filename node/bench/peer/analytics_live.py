"""Measures queries on tables that are being written, for analytics.py. ../DESIGN.md describes the method."""
import contextlib
import time
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager
from dataclasses import astuple, dataclass
from statistics import mean, median

from analytics_writes import Changes, Cql, Table, Writer, encode
from nodes import Cluster, Duck, Postgres, progress

TPCH_TABLES = [Table("lineitem", ["l_orderkey", "l_linenumber"], "l_quantity"), Table("orders", ["o_orderkey"], "o_totalprice")]
NARROW = Table("narrow", ["p", "c"], "g")
NARROW_ROWS = "CREATE TABLE narrow AS SELECT (i // 100)::int p, (i % 100)::int c, (i % 10)::int g FROM range({}) r(i)"
NARROW_QUERY = "SELECT g, count(*), sum(c) FROM narrow GROUP BY g ORDER BY g"
QUIET_ROUNDS = 3
TTL_SECONDS = 4
NET = "live round less the writes, CPU s"

Figures = dict[str, str]  # a column of a table, by the titles of its rows


@dataclass
class Usage:
    """What all nodes have done so far, or between two moments. Times are in seconds."""

    seconds: float
    cpu: float
    writes: float
    merging: float
    rows: float
    entries: float
    steps: float  # A seek is not a step.

    def __sub__(self, earlier: Usage) -> Usage:
        return Usage(*(a - b for a, b in zip(astuple(self), astuple(earlier), strict=True)))

    @property
    def cpu_per_write(self) -> float:
        return (self.cpu - self.merging) / self.writes


def usage(cluster: Cluster, writer: Writer | None = None) -> Usage:
    metrics = cluster.metrics()
    return Usage(time.monotonic(), sum(cluster.cpu_seconds()), writer.done if writer else 0,
                 metrics['scheduler_cpu_seconds_total{class="maintenance",owner="columnar_cache_merge"}'],
                 metrics["sql_columnar_cache_reread_rows_total"] + metrics["sql_columnar_cache_built_rows_total"],
                 metrics["storage_entries_total"], metrics["storage_iterator_steps_total"])


def run_on_nodes(cluster: Cluster, c: Postgres, queries: Iterable[str], writer: Writer | None = None) -> Usage:
    before = usage(cluster, writer)
    for sql in queries:
        c.execute(sql).fetchall()
    return usage(cluster, writer) - before


def run_on_duckdb(db: Duck, queries: Iterable[str]) -> float:
    """Returns the CPU time."""
    before = time.process_time()
    for sql in queries:
        db.execute(sql).fetchall()
    return time.process_time() - before


def in_turns(ours: Cluster, base: Cluster, queries: list[str], turn: int) -> list[tuple[float, float]]:
    """Runs each query on two clusters, which take turns at going first. Returns the CPU and wall times of each."""
    clusters, seconds = [ours, base], [0.0, 0.0]
    with ours.connect("bench") as a, base.connect("bench") as b:
        before = [sum(cluster.cpu_seconds()) for cluster in clusters]
        for n, sql in enumerate(queries, turn):
            for i in n % 2, 1 - n % 2:
                begun = time.monotonic()
                (a, b)[i].execute(sql).fetchall()
                seconds[i] += time.monotonic() - begun
    return [(sum(cluster.cpu_seconds()) - before[i], seconds[i]) for i, cluster in enumerate(clusters)]


def describe_pairs(pairs: list[list[tuple[float, float]]]) -> str:
    return "; ".join(f"{name} {median(ours[i] / base[i] for ours, base in pairs):.2f}x the base ("
                     + ", ".join(f"{ours[i]:.2f} / {base[i]:.2f}" for ours, base in pairs) + " s)"
                     for i, name in enumerate(("CPU", "wall")))


def beside(figure: float, base: float) -> str:
    return f"{figure:.2f} ({figure / base:.2f}×)"


def print_table(title: str, columns: dict[str, Figures]) -> None:
    print(f"\n| {title} | {' | '.join(columns)} |\n|---|{'--:|' * len(columns)}")
    for row in next(iter(columns.values())):
        print(f"| {row} | {' | '.join(column[row] for column in columns.values())} |")


@dataclass
class Load:
    """Random changes to TPC-H's two largest tables."""

    db: Duck
    rate: int
    seconds: float

    def queries(self, cluster: Cluster, queries: list[str], rounds: int,
                profile: Callable[[], AbstractContextManager[None]]) -> Figures:
        """Runs rounds of queries without writes, and then beside them. Both systems end with the same rows."""
        progress("timing quiet rounds")
        writer = self._writer(cluster)
        waits, lives, duck = [], [], []
        with cluster.connect("bench") as c:
            quiet = [run_on_nodes(cluster, c, queries) for _ in range(QUIET_ROUNDS)]
            quiet_duck = median(run_on_duckdb(self.db, queries) for _ in range(QUIET_ROUNDS))
            for _ in range(rounds):
                progress(f"writing for {self.seconds:g} s; a quiet round took {quiet[-1].cpu:.2f} s of CPU")
                with writer.running():
                    before = usage(cluster, writer)
                    time.sleep(self.seconds)
                    waits.append(usage(cluster, writer) - before)
                    with profile():
                        lives.append(run_on_nodes(cluster, c, queries, writer))
                progress(f"the live round took {lives[-1].seconds:.1f} s, and {lives[-1].cpu:.2f} s of CPU with the writes")
                for table in writer.tables:
                    table.replay(table.take())
                duck.append(run_on_duckdb(self.db, queries))
        cpu, seconds = median(u.cpu for u in quiet), median(u.seconds for u in quiet)
        net = mean(live.cpu - live.writes * wait.cpu_per_write for wait, live in zip(waits, lives, strict=True))
        own = mean(live.cpu - live.writes * wait.cpu / wait.writes for wait, live in zip(waits, lives, strict=True))
        return {
            "quiet round, CPU s": f"{cpu:.2f}",
            "live round less the writes and the job, CPU s": beside(own, cpu),
            NET: beside(net, cpu),
            "live round with the writes, CPU s": beside(mean(u.cpu for u in lives), cpu),
            "live round, wall s": beside(mean(u.seconds for u in lives), seconds),
            "DuckDB, quiet round, CPU s": f"{quiet_duck:.2f}",
            "DuckDB after the same changes, CPU s": beside(mean(duck), quiet_duck),
            "background job in a round, CPU s": f"{mean(u.merging for u in lives):.2f}",
            "background job between rounds, cores": f"{mean(u.merging / u.seconds for u in waits):.2f}",
            "writes between rounds, cores": f"{mean((u.cpu - u.merging) / u.seconds for u in waits):.2f}",
            "writes a second, between / in rounds":
                " / ".join(f"{mean(u.writes / u.seconds for u in phase):,.0f}" for phase in (waits, lives)),
            "rows read again for each write":
                f"{sum(u.rows for u in waits + lives) / sum(u.writes for u in waits + lives):.2f}"}

    def writes(self, *clusters: Cluster) -> list[Usage]:
        """Sends the same writes to several clusters in turns, so that noise affects them alike."""
        writer = self._writer(*clusters)
        before = [usage(cluster, writer) for cluster in clusters]
        with writer.running():
            time.sleep(self.seconds)
        return [usage(cluster, writer) - earlier for cluster, earlier in zip(clusters, before, strict=True)]

    def _writer(self, *clusters: Cluster) -> Writer:
        return Writer([cluster.hosts[0] for cluster in clusters], [Changes(self.db, t) for t in TPCH_TABLES], self.rate)


def count_rereads(cluster: Cluster, db: Duck, check: Callable[[], None]) -> Figures:
    """Counts what is read from the first of some changes to the end of the next query, in the background too."""
    def per_row(before: Usage, distinct: int) -> str:
        check()
        used = usage(cluster) - before
        return " / ".join(f"{count / distinct:,.2f}" for count in (used.rows, used.entries, used.steps))

    changes = Changes(db, NARROW)
    figures = {"the first scan (all rows)": per_row(usage(cluster), len(changes.keys))}
    cases = [(f"{count:,} random writes", count, "", 0) for count in (1000, 10_000, 70_000)]
    with contextlib.closing(Cql(cluster.hosts[0])) as client:
        for title, count, kind, among in [*cases, ("70,000 updates of 20 rows", 70_000, "update", 20)]:
            writes = [changes.draw(kind, among) for _ in range(count)]
            log = changes.take()
            changes.replay(log)
            before = usage(cluster)
            client.write(writes)
            figures[title] = per_row(before, len({change.key for change in log}))
        insert = f"INSERT INTO bench.narrow (p, c, g) VALUES (?, -1, 0) USING TTL {TTL_SECONDS}"
        before = usage(cluster)
        client.write([(insert, [encode("INTEGER", p)]) for p in range(1000)])
    with cluster.connect("bench") as c:
        c.execute(NARROW_QUERY)
    time.sleep(TTL_SECONDS + 1)
    return figures | {"1,000 rows are inserted, queried, and expire": per_row(before, 1000)}
