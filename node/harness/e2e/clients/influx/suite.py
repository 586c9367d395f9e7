"""Writes with InfluxData's Python clients for InfluxDB 1 and 2. TestClients in node/harness/e2e runs it and reads its output."""
import datetime
import sys

import influxdb
import influxdb_client
import requests
from checks import do, equal, run
from influxdb_client.client.write_api import SYNCHRONOUS, WriteOptions
from influxdb_client.rest import ApiException

URL = f"http://{sys.argv[1]}:8181"
AT = datetime.datetime(2024, 1, 31, 23, 30, tzinfo=datetime.UTC)
ODD = 'a b,c=d"é'


def rows(query):
    answer = requests.post(URL + "/v1/query", json={"cql": query}, timeout=30)
    equal(answer.status_code, 200, answer.text)
    return [list(row.values()) for row in answer.json()["rows"]]


def version_1():
    client = influxdb.InfluxDBClient(sys.argv[1], 8181, database="one", gzip=True)
    equal(client.ping(), "1.8.10")
    client.create_database("one")
    fields = {"f": 0.1, "i": -3, "b": True, ODD: ODD + "\\"}
    client.write_points([{"measurement": "cpu", "tags": {ODD: ODD}, "time": AT, "fields": fields}], time_precision="s")
    quoted = ODD.replace('"', '""')
    equal(rows(f'SELECT tags, time, f, i, b, "{quoted}" FROM one.cpu'), [[{ODD: ODD}, "2024-01-31 23:30:00.000Z", *fields.values()]])


def version_2():
    with influxdb_client.InfluxDBClient(URL, token="unused", org="any", enable_gzip=True) as client:
        equal(client.ping(), True)
        point = influxdb_client.Point("air quality").tag("room", ODD).field("note", "two\nlines").time(1706743800_123456789)
        client.write_api(SYNCHRONOUS).write("my-bucket", record=point)
    equal(rows("SELECT tags, time, time_nanos, note FROM my_bucket.air_quality"),
          [[{"_measurement": "air quality", "room": ODD}, "2024-01-31 23:30:00.123Z", 456789, "two\nlines"]])


def a_partial_write_is_explained():
    with influxdb_client.InfluxDBClient(URL, token="unused", org="any") as client:
        try:
            client.write_api(SYNCHRONOUS).write("one", record=["cpu i=1.5", "cpu i=7i"])
        except ApiException as e:
            equal((e.status, "field type conflict" in e.message), (400, True), e.message)
        else:
            raise AssertionError("no error")
    equal(rows("SELECT sum(i) FROM one.cpu"), [[4]])


def batches_go_on_while_a_node_is_down():
    failures = []
    with influxdb_client.InfluxDBClient(URL, token="unused", org="any") as client:
        client.write_api(SYNCHRONOUS).write("one", record="counts,id=0 n=0i 0")
        do("kill 3")
        options = WriteOptions(batch_size=1000, retry_interval=100)
        with client.write_api(options, error_callback=lambda *failure: failures.append(failure[-1])) as writer:
            for n in range(5000):
                writer.write("one", record=influxdb_client.Point("counts").tag("id", n % 50).field("n", n).time(n))
    equal(failures, [])
    do("start 3")
    equal(rows("SELECT count(*), sum(n) FROM one.counts c"), [[5000, sum(range(5000))]])


run([version_1, version_2, a_partial_write_is_explained, batches_go_on_while_a_node_is_down])
