"""Walks botocore's model of DynamoDB, and uses Chromium, OpenTofu and s5cmd if they are installed. TestClients runs it."""
import hashlib
import http.server
import json
import os
import pathlib
import queue
import shutil
import subprocess
import sys
import tempfile
import threading

import boto3
import servicemodel
from botocore.config import Config
from checks import equal, figure, run

HOST = sys.argv[1]
S3, DYNAMODB = f"http://{HOST}:19000", f"http://{HOST}:18000"
HERE = pathlib.Path(__file__).parent
WORK = tempfile.TemporaryDirectory()
FOLDER = pathlib.Path(WORK.name)

# The tools get their keys from here alone, and reach only the test's node, whichever service they ask for.
for variable in [name for name in os.environ if name.startswith(("AWS_", "TF_")) or name.lower().endswith("_proxy")]:
    del os.environ[variable]
os.environ.update(
    AWS_ACCESS_KEY_ID="test", AWS_SECRET_ACCESS_KEY="test", AWS_REGION="us-east-1", AWS_DEFAULT_REGION="us-east-1",
    AWS_EC2_METADATA_DISABLED="true", AWS_CONFIG_FILE=os.devnull, AWS_SHARED_CREDENTIALS_FILE=os.devnull, AWS_ENDPOINT_URL=S3,
    AWS_ENDPOINT_URL_DYNAMODB=DYNAMODB, AWS_ENDPOINT_URL_DYNAMODB_STREAMS=DYNAMODB, S3_ENDPOINT_URL=S3, CHECKPOINT_DISABLE="1",
)
s3 = boto3.client("s3", config=Config(signature_version="s3v4"))


def command(*args: object) -> str:
    done = subprocess.run([str(arg) for arg in args], cwd=FOLDER, capture_output=True, text=True, check=False, timeout=500)
    equal(done.returncode, 0, f"{args}: {done.stderr}{done.stdout[-1500:]}")
    return done.stdout


def dynamodb_agrees_with_its_model() -> None:
    figure(servicemodel.check(DYNAMODB, pathlib.Path(os.environ["MANUAL"]).read_text()))


def visit(urls: dict[str, str], allow: bool) -> object:
    """Has Chromium open a page on an origin of its own, and returns what the page reports."""
    results: queue.Queue[object] = queue.Queue()

    class Site(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.send_header("Content-Type", "text/html; charset=utf-8")
            self.end_headers()
            self.wfile.write(json.dumps(urls).encode() if self.path == "/urls" else (HERE / "page.html").read_bytes())

        def do_POST(self) -> None:
            results.put(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(204)
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Site) as site:
        threading.Thread(target=site.serve_forever, daemon=True).start()
        origin = f"http://127.0.0.1:{site.server_port}"
        if allow:
            rule = {"AllowedOrigins": [origin], "AllowedMethods": ["GET", "PUT"], "AllowedHeaders": ["*"], "ExposeHeaders": ["ETag"]}
            s3.put_bucket_cors(Bucket="web", CORSConfiguration={"CORSRules": [rule]})
        browser = subprocess.Popen([
            "chromium", "--headless", "--no-sandbox", "--no-proxy-server", "--disable-background-networking", "--remote-debugging-port=0",
            "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*", f"--user-data-dir={tempfile.mkdtemp(dir=FOLDER)}", origin,
        ], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            return results.get(timeout=120)
        finally:
            browser.terminate()
            browser.wait()
            site.shutdown()


def chromium_from_another_origin() -> None:
    s3.create_bucket(Bucket="web")

    def urls(key: str) -> dict[str, str]:
        calls = {"put": ("put_object", key), "get": ("get_object", key), "missing": ("get_object", "missing")}
        return {name: s3.generate_presigned_url(call, {"Bucket": "web", "Key": k}) for name, (call, k) in calls.items()}

    etag = hashlib.md5("é".encode() * (1 << 20)).hexdigest()
    equal(visit(urls("a b+c"), allow=True), {"etag": f'"{etag}"', "length": 1 << 20, "missing": 404})
    equal(visit(urls("hostile"), allow=False), {"error": "TypeError"})
    equal([o["Key"] for o in s3.list_objects_v2(Bucket="web")["Contents"]], ["a b+c"])


def opentofu_applies_plans_and_destroys() -> None:
    shutil.copy(HERE / "main.tf", FOLDER)
    plugins = pathlib.Path(str(shutil.which("tofu"))).resolve().parent.parent / "plugins"  # as conda-forge installs the provider
    command("tofu", "init", "-no-color", f"-plugin-dir={plugins}")
    for limit in ("-var=limit=100", "-var=limit=200"):
        command("tofu", "apply", "-no-color", "-auto-approve", limit)
        command("tofu", "plan", "-no-color", "-detailed-exitcode", limit)
    s3.put_object(Bucket="tofu-uploads", Key="left over", Body=b"x")
    command("tofu", "destroy", "-no-color", "-auto-approve")
    names = boto3.client("dynamodb").list_tables()["TableNames"] + [b["Name"] for b in s3.list_buckets()["Buckets"]]
    equal([name for name in names if name.startswith("tofu")], [])


def s5cmd_syncs_odd_names() -> None:
    names = ["a b", "a+b", "a%20b", "a%2Bb", "dir one/日本語 テキスト.txt", "Ελληνικά+кириллица", "عربى &=#.txt", "emoji 🐈"]
    for name in names:
        (FOLDER / "in" / name).parent.mkdir(parents=True, exist_ok=True)
        (FOLDER / "in" / name).write_text(name)
    command("s5cmd", "mb", "s3://five")
    command("s5cmd", "sync", "in/", "s3://five/first/")
    equal(command("s5cmd", "sync", "--size-only", "in/", "s3://five/first/"), "", "a second sync")
    command("s5cmd", "mv", "s3://five/first/a b", "s3://five/moved")
    equal(command("s5cmd", "cat", "s3://five/moved"), "a b")
    command("s5cmd", "mv", "s3://five/moved", "s3://five/first/a b")
    command("s5cmd", "sync", "s3://five/first/*", "s3://five/second/")
    command("s5cmd", "sync", "s3://five/second/*", "out/")
    back = {str(path.relative_to(FOLDER / "out")): path.read_text() for path in (FOLDER / "out").rglob("*") if path.is_file()}
    equal(back, {name: name for name in names})


checks = [dynamodb_agrees_with_its_model]
tools = {"chromium": chromium_from_another_origin, "tofu": opentofu_applies_plans_and_destroys, "s5cmd": s5cmd_syncs_odd_names}
for tool, check in tools.items() if sys.argv[2] == "all" else ():
    if shutil.which(tool):
        checks.append(check)
    else:
        figure(f"{tool} is not installed, and was not tested")
with WORK:
    run(checks)
