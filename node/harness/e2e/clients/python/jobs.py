"""Does the jobs of TestDriverValues with a driver. values_program_test.go describes them."""

import json
import traceback

from checks import do, say

BATCH = 16  # rows


def batches(rows):
    return [rows[i : i + BATCH] for i in range(0, len(rows), BATCH)]


def serve(connect, to_driver, from_driver, write, read, first):
    """A way to write takes the job and its rows. A way to read takes the job, and yields mappings of names to values."""
    say("ways", json.dumps({"write": list(write), "read": list(read), "first": list(first)}))
    while True:
        job = json.loads(do("next"))
        types = {column["name"]: column["type"] for column in job.get("columns", [])}
        try:
            if job["do"] == "connect":
                connect(job)
            elif job["do"] == "write":
                rows = [[to_driver(t, v) for t, v in zip(types.values(), row, strict=True)] for row in job.get("rows", [])]
                write[job["way"]](job, rows)
            else:
                for n, row in enumerate((read | first)[job["way"]](job)):
                    say("row", json.dumps({name: from_driver(types[name], v) for name, v in row.items()}))
                    if n == 0 and job.get("pause"):
                        do("alter")
            say("ok")
        except Exception as e:  # noqa: BLE001 - the test reports it
            traceback.print_exc(limit=-3)
            say("fail", f"{type(e).__name__}: {e}"[:2000])
