"""Runs PostgreSQL applications as they come from their registries, while one of three nodes is killed and started again.

TestClients in node/harness/e2e runs it. By hand: suite.py HOST all [CHECK ...], where HOST may be a real PostgreSQL.
"""

import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import urllib.error
import urllib.request

import psycopg
from checks import do, equal, eventually, run

HERE = pathlib.Path(__file__).parent
BIN = pathlib.Path(sys.executable).parent
WORK = pathlib.Path(tempfile.mkdtemp())
os.environ.update(PGHOST=sys.argv[1], PGPORT=os.environ.get("PGPORT", "15435"), PGUSER="postgres", DO_NOT_TRACK="1")


def sh(*command: object, cwd: pathlib.Path = WORK) -> str:
    done = subprocess.run([str(word) for word in command], cwd=cwd, capture_output=True, text=True, check=False)
    output = done.stdout + done.stderr
    if done.returncode:
        raise AssertionError(f"{command}: {output[:600]} … {output[-1200:]}")
    return output


def query(text: str) -> list[tuple[object, ...]]:
    with psycopg.connect(autocommit=True) as c:
        cursor = c.execute(text)
        return cursor.fetchall() if cursor.description else []


def status_of(request: urllib.request.Request) -> int:
    try:
        return int(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request).status)
    except urllib.error.URLError as e:
        return int(getattr(e, "code", 0))


def new_database(name: str) -> None:
    os.environ["PGDATABASE"] = "postgres"
    query(f"DROP DATABASE IF EXISTS {name}")
    query(f"CREATE DATABASE {name}")
    os.environ["PGDATABASE"] = name


def django() -> None:
    new_database("django")
    sh(BIN / "django-admin", "startproject", "site1")
    site = WORK / "site1"
    shutil.copytree(HERE / "library", site / "library")
    with (site / "site1/settings.py").open("a") as settings:
        settings.write('DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "django"}}\n')
        settings.write('INSTALLED_APPS += ["django.contrib.sites", "django.contrib.flatpages", "library"]\nSITE_ID = 1\n')
        settings.write(f'ALLOWED_HOSTS = ["{sys.argv[1]}"]\n')
    for command in "makemigrations library", "migrate", "test --noinput", "inspectdb", "dumpdata -o all.json", "flush --noinput":
        sh(sys.executable, "manage.py", *command.split(), cwd=site)
    query("DELETE FROM auth_permission; DELETE FROM django_content_type")
    for command in "loaddata all.json", "migrate auth zero", "migrate":
        sh(sys.executable, "manage.py", *command.split(), cwd=site)
    if chromium := shutil.which("chromium"):
        admin_in_browser(chromium, site)


def admin_in_browser(chromium: str, site: pathlib.Path) -> None:
    os.environ["DJANGO_SUPERUSER_PASSWORD"], host = "only-for-tests", os.environ["PGHOST"]
    sh(sys.executable, "manage.py", "createsuperuser", "--noinput", "--username=root", "--email=root@example.com", cwd=site)
    with subprocess.Popen([sys.executable, "manage.py", "runserver", "--noreload", f"{host}:18002"], cwd=site, stdout=sys.stderr) as server:
        try:
            eventually(lambda: status_of(urllib.request.Request(f"http://{host}:18002/admin/login/")) == 200, "Django answers")
            sh("node", HERE / "admin.js", chromium, f"http://{host}:18002")
        finally:
            server.terminate()


def django_under_traffic() -> None:
    sh(sys.executable, HERE / "live.py", os.environ["PGHOST"])


def kill_a_node() -> None:
    do("kill 3")


def alembic() -> None:
    new_database("alembic")
    sh(sys.executable, HERE / "revisions.py")


def start_it_again() -> None:
    do("start 3")


def jupyterhub() -> None:
    new_database("hub")
    host, token = os.environ["PGHOST"], "0123456789abcdef"
    (WORK / "jupyterhub_config.py").write_text(f"""
c.JupyterHub.db_url = "postgresql+psycopg://"
c.JupyterHub.hub_bind_url = "http://{host}:18081"
c.JupyterHub.bind_url = "http://{host}:18000"
c.JupyterHub.authenticator_class = "null"
c.JupyterHub.services = [{{"name": "test", "api_token": "{token}"}}]
c.JupyterHub.load_roles = [{{"name": "test", "services": ["test"], "scopes": ["admin:users", "admin:groups", "tokens"]}}]
c.ConfigurableHTTPProxy.api_url = "http://{host}:18001"
c.ConfigurableHTTPProxy.command = ["{HERE}/node_modules/.bin/configurable-http-proxy"]
""")

    def call(method: str, path: str, body: bytes | None = None) -> int:
        request = urllib.request.Request(f"http://{host}:18081/hub/api/{path}", body, {"Authorization": "token " + token}, method=method)
        return status_of(request)

    for user in "first", "second":  # the second start finds the tables
        with subprocess.Popen([BIN / "jupyterhub"], cwd=WORK, stdout=sys.stderr) as hub:
            try:
                eventually(lambda: call("GET", "users") == 200 or hub.poll() is not None, "the hub answers")
                equal([call("POST", path) for path in (f"users/{user}", f"users/{user}/tokens", f"groups/{user}")], [201] * 3)
                equal(call("POST", f"groups/{user}/users", f'{{"users": ["{user}"]}}'.encode()), 200)
                equal(call("DELETE", f"users/{user}"), 204)
            finally:
                hub.terminate()
    equal(query("SELECT count(*) FROM api_tokens WHERE service_id IS NULL"), [(0,)])
    sh(BIN / "jupyterhub", "upgrade-db")


def flyway() -> None:
    new_database("flyway")
    url = "jdbc:postgresql://{PGHOST}:{PGPORT}/flyway".format_map(os.environ)
    sh("java", "-XX:TieredStopAtLevel=1", "-cp", f"{HERE}/lib/*", HERE / "flyway/Migrate.java", url, HERE / "flyway")
    equal(query("SELECT name, state, total::text FROM open_orders"), [("ann", "new", "9.50")])


def dbt() -> None:
    new_database("dbt")
    project = pathlib.Path(shutil.copytree(HERE / "dbt", WORK / "dbt"))
    for command in "build", "build", "build --full-refresh", "docs generate":
        sh(BIN / "dbt", *command.split(), cwd=project)
    equal(query("SELECT customer, orders, total FROM marts.customers ORDER BY 1"), [(1, 2, 30), (2, 1, 5)])


def knex() -> None:
    new_database("knex")
    sh("node", HERE / "knex.js")


def sequelize() -> None:
    new_database("sequelize")
    sh("node", HERE / "sequelize.js")


def typeorm() -> None:
    new_database("typeorm")
    sh("node", HERE / "typeorm.js")


CHECKS = django, django_under_traffic, kill_a_node, alembic, knex, start_it_again, sequelize, typeorm, jupyterhub, flyway, dbt
try:
    run([check for check in CHECKS if check.__name__ in sys.argv[3:] or not sys.argv[3:]])
finally:
    shutil.rmtree(WORK)
