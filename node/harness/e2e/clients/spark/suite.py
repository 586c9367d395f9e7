"""Spark with its Cassandra connector, unmodified, against three nodes: suite.py ADDRESS all."""
import pathlib
import sys

from checks import do, equal, figure, run  # of the Python driver's folder
from pyspark.sql import SparkSession, functions

ADDRESS = sys.argv[1]
RF3 = "WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}"
ROWS, BYTES, SPLIT_MB = 40_000, 1000, 1

settings = {
    "spark.jars": ",".join(str(p) for p in (pathlib.Path(__file__).parent / "lib").glob("spark-cassandra-connector*.jar")),
    "spark.ui.enabled": "false", "spark.ui.showConsoleProgress": "false",  # which would stand before the lines that the test reads
    "spark.driver.host": "127.0.0.1", "spark.driver.bindAddress": "127.0.0.1", "spark.driver.memory": "1g",
    "spark.cassandra.connection.host": ADDRESS, "spark.cassandra.input.split.sizeInMB": str(SPLIT_MB),
    "spark.sql.catalog.db": "com.datastax.spark.connector.datasource.CassandraCatalog",
}
builder = SparkSession.builder.master("local[2]").appName("suite")
for name, value in settings.items():
    builder = builder.config(name, value)
spark = builder.getOrCreate()
spark.sparkContext.setLogLevel("ERROR")
cql = spark.sparkContext._jvm.com.datastax.spark.connector.cql.CassandraConnector.apply(spark.sparkContext._jsc.sc().getConf()).openSession()
cql.execute(f"CREATE KEYSPACE sp {RF3}")
cql.execute("CREATE TABLE sp.t (k int PRIMARY KEY, v text)")
cql.execute("CREATE TABLE sp.wide (day date, at timestamp, sensor text, value double, tags map<text, int>, PRIMARY KEY (day, at, sensor))")


def table(name):
    return spark.read.format("org.apache.spark.sql.cassandra").options(keyspace="sp", table=name).load()


def append(frame, name):
    frame.write.format("org.apache.spark.sql.cassandra").options(keyspace="sp", table=name).mode("append").save()


def rows_are_written_and_read():
    append(spark.range(ROWS).select(functions.col("id").cast("int").alias("k"), functions.lpad(functions.col("id").cast("string"), BYTES, "x").alias("v")), "t")
    equal(table("t").count(), ROWS)
    equal(table("t").filter("k = 77").select("v").first().v, "77".rjust(BYTES, "x"))
    equal(table("t").agg(functions.sum("k")).first()[0], ROWS * (ROWS - 1) // 2)


def tables_are_split_by_their_size():
    splits, want = table("t").rdd.getNumPartitions(), ROWS * BYTES / (SPLIT_MB << 20)
    figure(f"{ROWS * BYTES >> 20} MB in {splits} tasks of {SPLIT_MB} MB")
    equal(want * 0.7 <= splits <= want * 2, True, f"{splits} tasks, want about {want:.0f}")  # each range is cut by itself


def types_and_slices():
    frame = spark.sql("SELECT date'2023-05-04' AS day, timestamp'2023-05-04 10:00:00' + make_interval(0, 0, 0, 0, 0, 0, id) AS at, "
                      "concat('s', id % 3) AS sensor, id / 4 AS value, map('n', cast(id AS int)) AS tags FROM range(1000)")
    append(frame, "wide")
    part = table("wide").filter("day = date'2023-05-04' AND at >= timestamp'2023-05-04 10:10:00' AND at < timestamp'2023-05-04 10:11:00'")
    equal(part.count(), 60)
    equal(part.agg(functions.max("value")).first()[0], 659 / 4)
    equal(table("wide").groupBy("sensor").count().orderBy("sensor").collect()[0]["count"], 334)
    equal(part.orderBy("at").first().tags, {"n": 600})


def the_catalog_makes_tables():
    spark.sql("CREATE TABLE db.sp.made (k INT, c STRING, v DOUBLE) USING cassandra PARTITIONED BY (k) TBLPROPERTIES (clustering_key='c.desc')")
    spark.sql("SELECT 1 AS k, c, v FROM VALUES ('a', 1.5D), ('b', 2.5D) AS rows (c, v)").writeTo("db.sp.made").append()
    equal([tuple(r) for r in spark.sql("SELECT c, v FROM db.sp.made WHERE k = 1").collect()], [("b", 2.5), ("a", 1.5)])
    equal({r.tableName for r in spark.sql("SHOW TABLES IN db.sp").collect()}, {"t", "wide", "made"})


def ordered_tables_are_read_whole() -> None:
    cql.execute("CREATE KEYSPACE single WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
    cql.execute("CREATE TABLE single.urls (k text PRIMARY KEY) WITH ordered = true")
    do("split single.urls")
    urls = sorted(f"{site}/{i:03}" for site in ["a", "https://example.org", "z"] for i in range(100))
    source = {"format": "org.apache.spark.sql.cassandra", "keyspace": "single", "table": "urls"}
    spark.range(100).selectExpr("explode(array('a', 'https://example.org', 'z')) AS site", "id") \
        .selectExpr("format_string('%s/%03d', site, id) AS k").write.save(mode="append", **source)
    frame = spark.read.load(**source)
    equal(sorted(r.k for r in frame.collect()), urls)
    equal(frame.filter(frame.k == urls[150]).count(), 1)


run([rows_are_written_and_read, tables_are_split_by_their_size, types_and_slices, the_catalog_makes_tables, ordered_tables_are_read_whole])
cql.close()
spark.stop()
