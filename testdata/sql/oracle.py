"""Writes statements with DuckDB's answers, as gzipped lines of JSON, for TestAnswers of query/sql.

    pip install duckdb duckdb-extension-tpch
    python3 oracle.py random.jsonl.gz random 1 500     # seed, queries
    python3 oracle.py shapes.jsonl.gz shapes 1 150     # the same, with grouping sets, LATERAL and rows
    python3 oracle.py series.jsonl.gz series 1 200     # ASOF JOIN, gaps and counters
    python3 oracle.py /tmp/tpch.jsonl.gz tpch 0.01     # scale
"""
import datetime
import glob
import gzip
import json
import random
import re
import sys
from collections.abc import Callable
from functools import partial

import duckdb

db = duckdb.connect(config={"threads": 1, "integer_division": True, "default_null_order": "nulls_last_on_asc_first_on_desc"})
out = gzip.GzipFile(sys.argv[1], "w", compresslevel=6, mtime=0)
TYPES = {"INTEGER": "int", "VARCHAR": "text"}


def emit(sql: str, **more: object) -> None:
    out.write(json.dumps({"sql": sql, **more}).encode() + b"\n")


def text(v: object) -> str:
    return "null" if v is None else str(v).lower() if isinstance(v, bool) else str(v)


def literal(v: object) -> str:
    return "'" + str(v).replace("'", "''") + "'" if isinstance(v, (str, datetime.date)) else text(v)


def copy(table: str, key: str) -> None:
    columns = [(c[0], TYPES.get(c[1], c[1].split("(")[0])) for c in db.sql(f"DESCRIBE {table}").fetchall()]
    emit(f"CREATE TABLE {table} ({', '.join(n + ' ' + t for n, t in columns)}, PRIMARY KEY ({key}))")
    names, rows = ", ".join(n for n, _ in columns), db.sql(f"FROM {table}").fetchall()
    for i in range(0, len(rows), 200):
        emit("BEGIN UNLOGGED BATCH " + "".join(f"INSERT INTO {table} ({names}) VALUES ({', '.join(map(literal, r))}); " for r in rows[i:i + 200]) + "APPLY BATCH")


def ask(sql: str, in_duckdb: str = "") -> None:
    emit(sql, rows=[[text(v) for v in r] for r in db.sql(in_duckdb or sql).fetchall()])


def tpch(scale: str) -> None:
    import duckdb_extension_tpch
    db.load_extension(glob.glob(duckdb_extension_tpch.__path__[0] + "/extensions/*/tpch.duckdb_extension")[0])
    db.execute(f"CALL dbgen(sf = {scale})")
    for table, key in {"region": "r_regionkey", "nation": "n_nationkey", "supplier": "s_suppkey", "customer": "c_custkey", "part": "p_partkey", "partsupp": "ps_partkey, ps_suppkey",
                           "orders": "o_orderkey", "lineitem": "l_orderkey, l_linenumber"}.items():
        copy(table, key)
    for (sql,) in db.sql("SELECT query FROM tpch_queries()").fetchall():
        ask(sql)


# Random queries. An upper-case word is replaced by what its rule gives; a rule's first choices end the recursion.
RULES = {
    "INT": (6, ["@.k", "@.c", "@.a", "@.b", "@.a", "N", "(INT + INT)", "(INT - INT)", "(INT * N)", "(INT / 2)", "(INT % 3)", "abs(INT)", "coalesce(INT, INT)", "nullif(INT, INT)",
                "length(TEXT)", "case when COND then INT else INT end", "case INT when N then INT end", "greatest(INT, INT)", "extract(month from @.d)", "SCALAR"]),
    "NUM": (2, ["@.m", "@.f", "INT", "(NUM + NUM)", "(@.m * INT)", "round(@.m, 1)", "floor(@.f)"]),
    "TEXT": (3, ["@.s", "@.s", "'ab'", "upper(TEXT)", "(TEXT || TEXT)", "substring(TEXT, 2, 1)", "cast(INT as text)", "coalesce(TEXT, '')", "concat(TEXT, INT)"]),
    "COND": (6, ["INT OP INT", "@.k = N", "@.k in (N, N) and @.c OP N", "INT is MAYBE null", "TEXT OP TEXT", "NUM OP NUM", "(COND or COND)", "(COND and COND)", "not (COND)",
                 "INT MAYBE in (N, N, null)", "INT MAYBE in (N, INT)", "INT MAYBE between N and INT", "TEXT MAYBE like '%b'", "TEXT ilike 'A_'", "INT is MAYBE distinct from INT",
                 "@.d + interval '1' month OP date '2024-03-01'", "MAYBE exists SUB", "INT MAYBE in SUB", "INT OP any SUB", "INT OP all SUB", "INT OP SCALAR"]),
    "FOLD": (9, ["count(*)", "count(INT)", "sum(INT)", "sum(NUM)", "avg(NUM)", "min(TEXT)", "max(NUM)", "count(*) filter (where COND)", "bool_or(COND)"]),
    "AGG": (9, ["FOLD", "FOLD", "FOLD", "FOLD", "count(distinct INT)", "median(@.f)", "var_pop(INT)", "string_agg(#.s, '-' order by #.s desc)",
                "percentile_disc(0.3) within group (order by #.a)"]),
    "WIN": (9, ["rank() over (PART order by #.a DIR)", "dense_rank() over (PART order by #.s DIR)", "FOLD over (PART)", "FOLD over (PART order by #.b DIR)",
                "FOLD over (PART order by #.k DIR range between N preceding and N following)", "FOLD over (PART TOTAL rows between N preceding and N following)",
                "lag(INT, N, INT) over (PART TOTAL)", "ntile(4) over (PART TOTAL)", "last_value(TEXT) over (PART TOTAL rows between 1 following and 3 following)"]),
    "PART": (2, ["", "partition by INT + #.a"]),
    "TOTAL": (1, ["order by #.a DIR, #.k, #.c"]),
    "DIR": (4, ["", "desc", "nulls first", "desc nulls last"]),
    "OP": (7, ["=", "=", "<>", "<", "<=", ">", ">="]),
    "MAYBE": (2, ["", "not"]),
    "N": (6, list("012345")),
}
aliases = 0


def fill(template: str, tables: list[str], depth: int) -> str:
    """@ is any table in sight, # the innermost."""
    def one(match: re.Match[str]) -> str:
        word = match.group()
        if word in "@#":
            return random.choice(tables) if word == "@" else tables[-1]
        if word in ("SUB", "SCALAR"):
            return subquery(word, tables, depth - 1)
        ends, choices = RULES[word]
        return fill(random.choice(choices if depth > 0 else choices[:ends]), tables, depth - 1)
    return re.sub(r"[@#]|\b[A-Z]+\b", one, template)


def source(joins: int) -> tuple[str, list[str]]:
    global aliases
    aliases += 1
    name = f"x{aliases}"
    table = random.choice(["t", "t", "t", "u", "u", "u", "w", "w", "nothing_in", "(select * from t where a > 1)"]) + " " + name
    if not joins:
        return table, [name]
    left, tables = source(joins - 1)
    on = fill("INT", tables, 0) + random.choice([" = ", " = ", " = ", " < "]) + name + random.choice([".k", ".a"]) + fill(random.choice(["", " and COND"]), tables + [name], 0)
    return f"{left} {random.choice(['', '', 'left', 'right', 'full'])} join {table} on {on}", tables + [name]


def subquery(kind: str, outer: list[str], depth: int) -> str:
    tables, own = source(random.choice([0, 0, 1]))
    forms = ["select count(*) {}", "select max(#.a) {}", "select sum(#.b) + @0 {} having count(*) > 1", "select #.b {} order by 1 DIR limit 1"]
    if kind == "SUB":
        forms = ["select INT {}", "select #.a {}", "select count(*) {} group by #.a", "select #.a {} union select @0", "select rank() over (order by #.b) {}"]
    form = random.choice(forms).replace("@0", outer[0] + ".a")
    return "(" + fill(form, outer + own, 0).format(f"from {tables} where " + fill("COND", random.choice([[], outer, outer]) + own, depth + random.choice([0, 1]))) + ")"


def select(forms: list[str], joins: list[int]) -> str:
    tables, own = source(random.choice(joins))
    rest = f"from {tables} " + fill(random.choice(["", "where COND", "where COND"]), own, 2)
    return fill(random.choice(forms), own, 2).format(rest)


def query() -> str:
    plain = ["select INT, TEXT, NUM {}", "select distinct INT, TEXT, INT {}"]
    kinds: list[Callable[[], str]] = [
        lambda: select(plain + ["select #.k, COND, SCALAR {}"], [0, 1, 2]),
        lambda: select(["select AGG, AGG, AGG {}", "select #.a + @.b, AGG, AGG {} group by 1", "select #.s, #.a, AGG {} group by #.s, #.a having count(*) > N",
                        "select #.a, AGG, sum(count(*)) over (order by #.a) {} group by 1"], [0, 0, 1, 2]),
        lambda: select(["select #.k, #.c, WIN {}"], [0]),
        lambda: random.choice([" union ", " union all ", " intersect ", " intersect all ", " except ", " except all "]).join(select(["select INT, #.s, 1 {}"], [0, 1]) for _ in "ab"),
    ]
    body = random.choice(kinds)()
    return "with w as (select * from u where b is distinct from 2) " + body + fill(" order by 1 DIR, 2 DIR, 3 " + random.choice(["limit 200", "limit 7 offset N"]), [], 0)


def lateral() -> str:
    left, outer = source(random.choice([0, 0, 1]))
    tables, own = source(random.choice([0, 0, 1]))
    forms = ["select #.a, #.s {} order by 1 DIR, 2 DIR limit 2", "select count(*), max(#.s) {}", "select INT, TEXT {}",
             "select sum(#.b), #.s {} group by #.s", "select distinct #.a, @.s {}"]
    body = fill(random.choice(forms), outer + own, 0).format(f"from {tables} where " + fill("COND", outer + own, 1))
    join = random.choice([", lateral ({}) l (a, s)", " left join lateral ({}) l (a, s) on true",
                          " join lateral ({}) l (a, s) on l.a OP @.b"])
    return fill("select INT, l.a, l.s from ", outer, 0) + left + fill(join, outer, 0).format(body)


def shaped_query() -> str:
    """DuckDB orders rows with NULLs differently, so only rows without any are compared with < and >."""
    sets = ["rollup (#.a, #.s)", "cube (#.a, #.s)", "#.a, rollup (#.s)", "grouping sets ((#.a), (#.s), ())",
            "grouping sets ((#.a, #.s), (#.s), (#.s))"]
    having = random.choice(["", "", " having #.s is null", " having count(*) > N or #.a OP N"])
    grouped = "select #.a, #.s, grouping(#.a, #.s), AGG, FOLD {} group by " + random.choice(sets) + having
    kinds: list[Callable[[], str]] = [
        lambda: select([grouped], [0, 0, 1, 2]) + " order by 1, 2, 3",
        lambda: lateral() + " order by 1, 2, 3",
        lambda: select(["select #.k, #.c, count(distinct (@.a, @.s)) {} group by 1, 2",
                        "select #.k, #.c, case when COND then SCALAR else coalesce(INT, SCALAR) end {}"], [0, 1]) + " order by 1, 2, 3",
        lambda: select(["select #.k, #.c, (#.k, #.c) OP (N, N), (#.c, #.k) MAYBE in (select k, c from u) {}"], [0]) + " order by 1, 2",
    ]
    return "with w as (select * from u where b is distinct from 2) " + random.choices(kinds, [3, 3, 1, 1])[0]() + " limit 200"


def at_random(seed: str, count: str, draw: Callable[[], str] = query) -> None:
    random.seed(seed)
    for table, rows in {"t": 45, "u": 17, "nothing_in": 0}.items():
        db.execute(f"CREATE TABLE {table} (k int, c int, a int, b bigint, s text, m decimal(9, 2), f double, d date)")
        for key in random.sample(range(60), rows):
            n = random.randint
            values = [n(-1, 5), n(0, 9), random.choice(["", "a", "ab", "Ab", "b", "éb"]), n(-20, 40) / 4, n(-20, 40) / 8, datetime.date(2024, n(1, 3), n(1, 29))]
            db.execute(f"INSERT INTO {table} VALUES (?, ?, ?, ?, ?, ?, ?, ?)", [key // 5, key % 5] + [None if n(0, 5) == 0 else v for v in values])
        copy(table, "k, c")
    db.execute("PRAGMA disable_optimizer")
    for _ in range(int(count)):
        try:
            ask(draw())
        except (duckdb.BinderException, duckdb.NotImplementedException, duckdb.InternalException) as e:
            print("left out:", str(e)[:80], file=sys.stderr)


def as_of() -> None:
    """No two rows of a table have the same time, so the nearest row is never a matter of choice."""
    pick = random.choice
    left, right = random.sample(["a", "b"], 2)
    right = pick([right, right, right, f"(SELECT * FROM {right} WHERE v > {pick([5, 99])})"])
    time, op = pick(["t", "d", "f"]), pick([">=", ">", "<=", "<"])
    keys = pick([[], ["host"], ["host"], ["n"], ["host", "n"]])
    tests = [f"l.{k} = r.{k}" for k in keys] + [pick([f"l.{time} {op} r.{time}", f"r.{time} {op} l.{time}"])]
    on = pick(["ON " + " AND ".join(random.sample(tests, len(tests)))] * 3 + [f"USING ({', '.join([*keys, time])})"])
    joined = f"{left} l ASOF {pick(['', 'LEFT '])}JOIN {right} r {on}"
    where = pick(["true", "l.host = 'x'", "l.n IN (0, 2)", "r.v > 10", "r.id IS NULL", "l.t < 100 AND l.n <> r.n"])
    ask(pick([
        f"SELECT l.id, r.id, r.host, r.v FROM {joined} WHERE {where} ORDER BY 1",
        f"SELECT l.id, r.id, r.host, r.v FROM {joined} WHERE {where} ORDER BY 1",
        f"SELECT count(*), sum(l.v - r.v), max(o.id) FROM {joined} JOIN a o ON o.n = r.n JOIN b p ON p.id = o.id WHERE {where}",
    ]))


def gaps() -> None:
    """DuckDB has no time_bucket_gapfill, so it gets the same in plain SQL."""
    width, start, finish = random.choice([7, 10, 30]), random.randint(-60, 60), random.randint(60, 260)
    rows = f"FROM a WHERE t >= {start} AND t < {finish}"
    ask(f"""SELECT host, time_bucket_gapfill({width}, t) AS b, avg(v), locf(avg(v)), interpolate(avg(v)), last(id, t) {rows}
            GROUP BY host, b ORDER BY 1, 2""",
        f"""WITH g AS (SELECT host, floor(t::double / {width})::int * {width} AS b, avg(v) AS m, arg_max(id, t) AS l {rows} GROUP BY ALL),
            wanted AS (SELECT host, b FROM (SELECT DISTINCT host FROM g), range({start // width * width}, {finish}, {width}) r(b)),
            filled AS (SELECT w.host, w.b, m, l, CASE WHEN m IS NOT NULL THEN w.b END AS known
                       FROM wanted w LEFT JOIN g ON g.host IS NOT DISTINCT FROM w.host AND g.b = w.b),
            around AS (SELECT *, last_value(m IGNORE NULLS) OVER up AS m0, last_value(known IGNORE NULLS) OVER up AS b0,
                         last_value(m IGNORE NULLS) OVER down AS m1, last_value(known IGNORE NULLS) OVER down AS b1 FROM filled
                       WINDOW up AS (PARTITION BY host ORDER BY b), down AS (PARTITION BY host ORDER BY b DESC))
            SELECT host, b, m, m0, coalesce(m, m0 + (m1 - m0) * (b - b0) / (b1 - b0)), l FROM around ORDER BY 1, 2""")


def counters() -> None:
    key, rows = random.choice(["host", "n"]), f"FROM b WHERE t < {random.randint(0, 200)} AND v IS NOT NULL"
    ask(f"SELECT {key}, first(v, t), last(v, d), increase(v, t), rate(v, t) {rows} GROUP BY 1 ORDER BY 1",
        f"""SELECT {key}, arg_min(v, t), arg_max(v, d), sum(rise), sum(rise)::double / (max(t) - min(t)) FROM
            (SELECT *, lag(v) OVER (PARTITION BY {key} ORDER BY t) AS was, if(v < was, v, v - was) AS rise {rows}) GROUP BY 1 ORDER BY 1""")


def series(seed: str, count: str) -> None:
    random.seed(seed)
    for table in "a", "b":
        db.execute(f"CREATE TABLE {table} (id int, host text, n int, t bigint, d date, f double, v int)")
        for i, t in enumerate(random.sample(range(-40, 200), 70)):
            times = [t, datetime.date(2024, 1, 1) + datetime.timedelta(t), t / 4] if i % 15 else [None] * 3
            others = [None if random.randint(0, 7) == 0 else v for v in (random.choice("xyz"), random.randint(0, 2), random.randint(0, 20))]
            db.execute(f"INSERT INTO {table} VALUES (?, ?, ?, ?, ?, ?, ?)", [i, *others[:2], *times, others[2]])
        copy(table, "id")
    for _ in range(int(count)):
        random.choice([as_of] * 6 + [gaps, counters])()


MODES: dict[str, Callable[..., None]] = {
    "tpch": tpch, "random": at_random, "shapes": partial(at_random, draw=shaped_query), "series": series,
}
MODES[sys.argv[2]](*sys.argv[3:])
out.close()
