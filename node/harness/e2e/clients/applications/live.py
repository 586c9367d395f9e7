"""Runs manage.py migrate on a large table of a Django project, while workers send requests through Django's ORM.

As in a deployment, the workers have the models from before the running migration. No request may fail.
With --postgres, the same requests and migrations then run there. The answers and the output of pg_dump must be equal,
apart from the order of rows, the positions of sequences and the rows of django_migrations.
The database "live" is dropped and created on both servers.
"""

import argparse
import difflib
import os
import random
import re
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import django
import psycopg
from django.db import connections, transaction
from django.db.migrations.loader import MigrationLoader
from django.db.models import F
from live_steps import CUSTOMERS, STEPS

WORKERS = 3
PAUSE = 0.05  # seconds between two requests of a worker


class Worker:
    """A worker has its own orders, and its writes commute with those of the migrations. So timing changes no result."""

    def __init__(self, number, host, rows, original=None):
        self.number, self.host, self.rows, self.original = number, host, rows, original
        self.random, self.sent, self.placed = random.Random(number), 0, []
        self.answers = defaultdict(list)  # by step
        self.keys = original.keys if original else {}  # A replay uses the keys that the sequence gave the first time.

    def some_key(self):
        """Returns the key of an order that is never pruned. Most are among those of the backfill."""
        first = self.random.choice([self.rows // 50, self.rows * 4 // 5]) // WORKERS + 1
        return self.random.randrange(first, self.rows // WORKERS) * WORKERS + self.number

    def known(self, **values):
        return {name: value for name, value in values.items() if hasattr(self.orders.model, name)}

    def place(self):
        reference = f"new-{self.number}-{self.sent}"
        order = self.orders.create(id=self.keys.get(reference), reference=reference, total=self.sent, address="here",
                                   **self.known(channel="app", customer_id=self.sent % CUSTOMERS + 1))
        self.keys[reference] = order.id
        self.placed.append(order.id)

    def view(self):
        fields = self.known(reference=1, address=1, paid=1, priority=1, channel=1)
        return self.orders.values(*fields).get(id=self.some_key())

    def search(self):
        if any(c.name == "order_reference" for c in self.orders.model._meta.constraints):
            return self.orders.get(reference=f"old-{self.some_key()}").id
        return self.view()

    def add_item(self):
        return self.orders.filter(id=self.some_key()).update(total=F("total") + 5)

    def pay(self):
        key = self.some_key()
        with transaction.atomic(self.host):
            order = self.orders.select_for_update().get(id=key)
            order.total, order.paid, order.priority = order.total + 2, True, None
            order.save()

    def move(self):
        order = self.orders.get(id=self.some_key())
        order.address = f"{self.sent} New Street"
        order.save(update_fields=["address"])

    def annotate(self):
        key = self.some_key()
        self.notes.create(name=f"new-{self.number}-{self.sent}", order_id=key)
        return self.notes.filter(order_id=key).count()

    def cancel(self):
        return self.orders.filter(id=self.placed.pop(0)).delete() if self.placed else None

    def run(self, step, apps, migrated):
        """Sends requests during a migration, or replays them. Returns the longest time of one, and the failures."""
        self.orders, self.notes = (apps.get_model("shop", name).objects.using(self.host) for name in ("Order", "Note"))
        requests = (self.place, self.view, self.add_item, self.pay, self.place, self.search, self.move, self.annotate,
                    self.cancel)
        answers, longest, failures = self.answers[step], 0, []
        while len(answers) < len(self.original.answers[step]) if self.original else not migrated.is_set():
            self.sent += 1
            request, begun = requests[(self.sent + 3 * self.number) % len(requests)], time.monotonic()
            try:
                answer = request()
            except (django.db.Error, self.orders.model.DoesNotExist) as error:
                answer = f"{getattr(error.__cause__, 'sqlstate', '')} {error}"
                failures.append(f"{request.__name__}: {answer}")
            longest = max(longest, time.monotonic() - begun)
            if self.original and answer != (first := self.original.answers[step][len(answers)]):
                failures.append(f"{request.__name__}: the answer is {answer}, but nodedb's was {first}")
            answers.append(answer)
            migrated.wait(PAUSE)
        connections.close_all()
        return longest, failures


def create_project(site, hosts, rows):
    """Creates a project with Django's default applications and the shop. Each host is the alias of a database."""
    subprocess.run([sys.executable, "-m", "django", "startproject", "project", site], check=True)
    databases = {host: {"ENGINE": "django.db.backends.postgresql", "NAME": "live", "HOST": host} for host in hosts}
    with (site / "project/settings.py").open("a") as settings:
        settings.write(f"import os\nDATABASES = {databases}\nDATABASES['default'] = DATABASES[os.environ['PGHOST']]\n")
        settings.write(f"INSTALLED_APPS += ['shop']\nDEBUG = False\nROWS = {rows}\n")
    folder = site / "shop/migrations"
    folder.mkdir(parents=True)
    (folder / "__init__.py").touch()
    for step in STEPS:
        (folder / f"{step}.py").write_text(f"import live_steps\nMigration = live_steps.migration({step!r})\n")
    os.environ.update(DJANGO_SETTINGS_MODULE="project.settings", PGHOST=hosts[0], PGUSER="postgres",
                      PYTHONPATH=str(Path(__file__).resolve().parent), PYTHONDONTWRITEBYTECODE="1")
    sys.path.append(str(site))
    django.setup()


def migrate(site, host, *target):
    done = subprocess.run([sys.executable, "manage.py", "migrate", "--skip-checks", *target], cwd=site,
                          env=os.environ | {"PGHOST": host}, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"FAIL: migrate {' '.join(target)} on {host}: {done.stderr[-1200:]}")


def install(site, host, rows):
    with psycopg.connect(host=host, dbname="postgres", autocommit=True) as db:
        db.execute("DROP DATABASE IF EXISTS live")
        db.execute("CREATE DATABASE live")
    migrate(site, host, "shop", "initial")
    with psycopg.connect(host=host, dbname="live", autocommit=True) as db:
        db.execute(f"""INSERT INTO auth_user (id, username, password, first_name, last_name, email, is_superuser,
            is_staff, is_active, date_joined) SELECT g, 'user' || g, '!', '', '', '', false, false, true,
            timestamptz '2020-01-01 00:00Z' FROM generate_series(1, {CUSTOMERS}) g""")
        db.execute(f"""INSERT INTO shop_order (id, reference, total, address)
            SELECT g, 'old-' || g, g % 9973, g % 500 || ' Old Street' FROM generate_series(1, {rows}) g""")
        db.execute(f"INSERT INTO shop_note (name, order_id) SELECT 'old-' || g, g FROM generate_series(1, {rows}, 200) g")
        db.execute(f"SELECT setval(pg_get_serial_sequence('shop_order', 'id'), {rows})")


def deploy(title, site, workers):
    """Installs the shop and runs its migrations under traffic. Returns the number of failures."""
    host, begun, failed = workers[0].host, time.monotonic(), 0
    install(site, host, workers[0].rows)
    print(f"\n{title}: installed with {workers[0].rows:,} orders in {time.monotonic() - begun:.1f} s\n")
    print("| migration | seconds | requests | longest request | failures |\n|---|---|---|---|---|")
    # The last step installs Django's other applications, while the workers have the final models.
    for before, step in zip(STEPS, [*list(STEPS)[1:], "others"], strict=True):
        apps, migrated = MigrationLoader(None).project_state(("shop", before)).apps, threading.Event()
        with ThreadPoolExecutor(WORKERS) as pool:
            running, begun = [pool.submit(w.run, step, apps, migrated) for w in workers], time.monotonic()
            try:
                migrate(site, host, *(["shop", step] if step in STEPS else []))
            finally:
                migrated.set()
            seconds = time.monotonic() - begun
        waits, lists = zip(*(r.result() for r in running), strict=True)
        failures, requests = Counter(f for each in lists for f in each), sum(len(w.answers[step]) for w in workers)
        print(f"| {step} | {seconds:.1f} | {requests} | {max(waits):.2f} | {failures.total()} |")
        for failure, count in failures.most_common(4):
            print(f"FAIL: {count} times {failure}")
        failed += failures.total()
    return failed


def dump(host):
    """Returns the lines of the schema, and the sorted rows of each table."""
    command = ["pg_dump", "-h", host, "--no-owner", "--no-privileges", "--exclude-table-data=django_migrations", "live"]
    lines, schema, tables = iter(subprocess.check_output(command, text=True).splitlines()), [], {}
    for line in lines:
        if line and not re.match(r"--|\\(un)?restrict |SELECT pg_catalog\.setval", line):
            schema.append(line)
        if line.startswith("COPY "):
            tables[line.split()[1]] = sorted(iter(lines.__next__, "\\."))
    return schema, tables


def same_dumps(got, want):
    differences = list(difflib.unified_diff(want[0], got[0], "PostgreSQL", "nodedb", n=1, lineterm=""))
    for table, rows in want[1].items():
        if (ours := got[1].get(table, [])) != rows:
            extra, missing = list(Counter(ours) - Counter(rows)), list(Counter(rows) - Counter(ours))
            differences.append(f"{table}: {len(extra)} extra rows {extra[:3]}, {len(missing)} missing {missing[:3]}")
    print("\nFAIL: the dumps differ:" if differences else "\nThe dumps are equal:",
          f"{len(want[0])} lines of schema, {sum(map(len, want[1].values())):,} rows")
    print(*differences, sep="\n")
    return not differences


def main(site):
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("hosts", nargs="+", help="the nodes; the first one runs the migrations")
    parser.add_argument("--postgres", metavar="HOST")
    parser.add_argument("--rows", type=int, default=5000)
    args = parser.parse_args()
    create_project(site, [*args.hosts, *filter(None, [args.postgres])], args.rows)
    workers = [Worker(i, args.hosts[i % len(args.hosts)], args.rows) for i in range(WORKERS)]
    failed = deploy("nodedb", site, workers)
    if args.postgres:
        with ThreadPoolExecutor() as pool:
            ours = pool.submit(dump, args.hosts[0])
            failed += deploy("PostgreSQL", site, [Worker(w.number, args.postgres, args.rows, w) for w in workers])
            theirs = dump(args.postgres)
            failed += not same_dumps(ours.result(), theirs)
    sys.exit(1 if failed else 0)


with tempfile.TemporaryDirectory() as work:
    main(Path(work))
