"""Uses the S3 port with boto3, the AWS CLI and rclone. TestClients in node/harness/e2e runs it and reads its output."""
import filecmp
import io
import os
import pathlib
import random
import shutil
import subprocess
import sys
import tempfile
import urllib.request

import boto3
from botocore.config import Config
from checks import do, equal, figure, run

URL = f"http://{sys.argv[1]}:19000"  # the port is clientsS3Port
MIB = 1 << 20
NAMES = ["empty", "a b+c%20&d=é", "deep/er/日本語.txt", "<tag>'\""]
WORK = tempfile.TemporaryDirectory()
FOLDER = pathlib.Path(WORK.name)

# The clients get their keys from here alone, and reach only the test's node.
for variable in [name for name in os.environ if name.startswith(("AWS_", "RCLONE_")) or name.lower().endswith("_proxy")]:
    del os.environ[variable]
os.environ.update(
    AWS_ACCESS_KEY_ID="test", AWS_SECRET_ACCESS_KEY="test", AWS_DEFAULT_REGION="us-east-1", AWS_EC2_METADATA_DISABLED="true",
    AWS_CONFIG_FILE=os.devnull, AWS_SHARED_CREDENTIALS_FILE=os.devnull, RCLONE_CONFIG=os.devnull,
    RCLONE_CONFIG_DB_TYPE="s3", RCLONE_CONFIG_DB_PROVIDER="Other", RCLONE_CONFIG_DB_ENDPOINT=URL,
    RCLONE_CONFIG_DB_ACCESS_KEY_ID="test", RCLONE_CONFIG_DB_SECRET_ACCESS_KEY="test",
)
s3 = boto3.client("s3", endpoint_url=URL, config=Config(signature_version="s3v4"))


def command(*args: object) -> str:
    done = subprocess.run([str(arg) for arg in args], capture_output=True, text=True, check=False, timeout=300)
    equal(done.returncode, 0, f"{args}: {done.stderr}")
    return done.stdout


def aws(*args: object) -> str:
    return command(sys.executable, "-m", "awscli", "--endpoint-url", URL, *args)


def tree(name: str) -> pathlib.Path:
    """Makes a folder with odd names, many small files and a file of several parts."""
    root = FOLDER / name
    sizes = {name: i * 9000 for i, name in enumerate(NAMES)} | {f"many/{i}": i for i in range(60)} | {"large": 17 * MIB + 1}
    for path, size in sizes.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_bytes(random.Random(size).randbytes(size))
        os.utime(root / path, (1e9, 1e9))
    return root


def same_files(a: pathlib.Path, b: pathlib.Path) -> None:
    def files(root: pathlib.Path) -> list[str]:
        return sorted(str(path.relative_to(root)) for path in root.rglob("*") if path.is_file())

    equal(files(b), files(a))
    equal(filecmp.cmpfiles(a, b, files(a), shallow=False)[0], files(a))


def boto3_objects() -> None:
    s3.create_bucket(Bucket="boto")
    for name in NAMES:
        s3.put_object(Bucket="boto", Key=name, Body=name.encode(), Metadata={"camera": "x"}, ChecksumAlgorithm="SHA256")
        got = s3.get_object(Bucket="boto", Key=name)
        equal((got["Body"].read(), got["Metadata"]), (name.encode(), {"camera": "x"}))
    for listing in ["list_objects", "list_objects_v2"]:
        pages = s3.get_paginator(listing).paginate(Bucket="boto", PaginationConfig={"PageSize": 1})
        equal([found["Key"] for page in pages for found in page["Contents"]], sorted(NAMES))
    link = s3.generate_presigned_url("get_object", {"Bucket": "boto", "Key": NAMES[1]})
    with urllib.request.urlopen(link, timeout=30) as response:
        equal(response.read(), NAMES[1].encode())
    boto3.resource("s3", endpoint_url=URL).Bucket("boto").objects.delete()
    s3.delete_bucket(Bucket="boto")


def boto3_transfer_while_a_replica_dies() -> None:
    data = random.Random(1).randbytes(40 * MIB)

    class Killing(io.BytesIO):
        killed = False

        def read(self, size: int | None = -1) -> bytes:
            if self.tell() > len(data) // 2 and not self.killed:
                self.killed = True
                do("kill 3")
            return super().read(size)

    s3.create_bucket(Bucket="transfer")
    s3.upload_fileobj(Killing(data), "transfer", "k")
    do("start 3")
    do("kill 2")  # the node that missed chunks is needed now
    got = io.BytesIO()
    s3.download_fileobj("transfer", "k", got)
    do("start 2")
    equal(got.getvalue() == data, True, "the object")


def aws_s3_sync() -> None:
    source = tree("aws")
    for bucket in ["s3://cli", "s3://cli.copy"]:
        aws("s3", "mb", bucket)
    aws("s3", "sync", source, "s3://cli/in")
    equal(aws("s3", "sync", source, "s3://cli/in"), "", "a second sync")
    (source / "many/7").unlink()
    aws("s3", "sync", "--delete", source, "s3://cli/in")
    aws("s3", "sync", "s3://cli/in", "s3://cli.copy")
    aws("s3", "sync", "s3://cli.copy", FOLDER / "aws-back")
    same_files(source, FOLDER / "aws-back")
    aws("s3", "rb", "--force", "s3://cli")


def rclone_sync() -> None:
    source = tree("rclone")
    flags = ["--s3-upload-cutoff", "8M", "--s3-copy-cutoff", "8M", "--multi-thread-cutoff", "8M", "--retries", "1"]
    command("rclone", "sync", source, "db:rclone/in", *flags)
    command("rclone", "check", source, "db:rclone/in")
    os.utime(source / "many/3", (2e9, 2e9))  # only the metadata is replaced
    command("rclone", "sync", source, "db:rclone/in", *flags)
    command("rclone", "move", "db:rclone/in", "db:rclone/moved", *flags)
    command("rclone", "sync", "db:rclone/moved", FOLDER / "rclone-back", *flags)
    same_files(source, FOLDER / "rclone-back")
    equal((FOLDER / "rclone-back/many/3").stat().st_mtime, 2e9)
    command("rclone", "purge", "db:rclone")


checks = [boto3_objects, aws_s3_sync, boto3_transfer_while_a_replica_dies]
if shutil.which("rclone"):
    checks.append(rclone_sync)
else:
    figure("rclone is not installed, and was not tested")
with WORK:
    run(checks)
