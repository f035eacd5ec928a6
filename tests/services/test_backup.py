"""Backs up to a real MinIO server, and verifies and restores the backups."""

import json
import select
import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import boto3
import pytest
from harness import (
    ENVIRONMENT,
    TIMEOUT,
    Node,
    attempt,
    binary,
    closed_address,
    free_port,
    kill,
    probe,
    run,
    running,
    wait_until,
)

USER, PASSWORD = "refrain", "minio-password"
BUCKET, MANIFEST = "backups", "cluster/manifest.json"
LOCATION = f"s3://{BUCKET}/cluster"


class Deployment:
    """A node, and a MinIO server with an empty bucket."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory, self.stack = directory, stack
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.start_minio()
        self.s3 = self.client("s3")
        self.s3.create_bucket(Bucket=BUCKET)
        self.node = stack.enter_context(Node(directory / "node"))
        self.accounts: list[str] = []
        self.key = directory / "backup.key"
        recipient = run(binary(), "backup", "key", self.key).strip()
        self.backup = [binary(), "backup", "--recipient", recipient]
        self.env = {name: value for name, value in ENVIRONMENT.items() if not name.startswith("AWS_")} | {
            "REFRAIN_ENDPOINT": self.node.address,
            "REFRAIN_TIMEOUT": f"{TIMEOUT}s",
            "AWS_ENDPOINT_URL": self.url,
            "AWS_ALLOW_HTTP": "true",
            "AWS_ACCESS_KEY_ID": USER,
            "AWS_SECRET_ACCESS_KEY": PASSWORD,
            # Keeps a credential lookup from reaching the metadata service of a cloud host.
            "AWS_METADATA_ENDPOINT": f"http://{stack.enter_context(closed_address())}",
        }

    def start_minio(self) -> None:
        command = ["minio", "server", self.directory / "minio", "--quiet", "--address", f"127.0.0.1:{self.port}"]
        env = {"MINIO_ROOT_USER": USER, "MINIO_ROOT_PASSWORD": PASSWORD, "MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
        self.minio = self.stack.enter_context(running(*command, HOME=str(self.directory), **env))
        wait_until(lambda: probe(f"{self.url}/minio/health/cluster")[0] == 200, "MinIO is ready")

    def client(self, service: str):
        return boto3.Session(USER, PASSWORD, region_name="us-east-1").client(service, endpoint_url=self.url)

    def enable_object_lock(self) -> None:
        self.s3.delete_bucket(Bucket=BUCKET)
        self.s3.create_bucket(Bucket=BUCKET, ObjectLockEnabledForBucket=True)
        lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
        self.s3.put_object_lock_configuration(Bucket=BUCKET, ObjectLockConfiguration=lock)

    def opt_out(self) -> int:
        """Opts out a new account, and returns the revision of the write."""
        self.accounts.append(f"account:{len(self.accounts)}")
        output = run(binary(), "opt-out", "--all", "--id", self.accounts[-1], "-o", "json", env=self.env)
        return int(json.loads(output)["revision"])

    def wait_for_backup(self, revision: int) -> None:
        def is_backed_up() -> bool:
            try:
                manifest = json.load(self.s3.get_object(Bucket=BUCKET, Key=MANIFEST)["Body"])
            except self.s3.exceptions.NoSuchKey:
                return False
            return manifest["journal"]["revision"] >= revision

        wait_until(is_backed_up, f"the backup contains revision {revision}")

    def assert_restores(self, accounts: list[str]) -> None:
        """Verifies and restores the backup, and checks that the restored node denies `accounts`."""
        run(binary(), "backup", "verify", LOCATION, "--key", self.key, env=self.env)
        directory = self.directory / f"restored-{len(accounts)}"
        directory.mkdir()
        token_key = directory / "token.key"
        token_key.touch(0o600)
        token_key.write_text("5b" * 32)  # The key of every `Node`.
        keys = ["--key", self.key, "--token-key-file", token_key]
        run(binary(), "restore", LOCATION, "--data", directory / "data", *keys, env=self.env)
        with Node(directory) as node:
            check = [binary(), "check", "--endpoint", node.address, "--purpose", "analytics", "--id"]
            run(*check, "account:unknown", env=self.env)
            for account in accounts:
                assert attempt(*check, account, env=self.env).returncode == 3, account


@pytest.fixture
def deployment(tmp_path: Path) -> Iterator[Deployment]:
    with ExitStack() as stack:
        yield Deployment(tmp_path, stack)


def forward_until_manifest_upload(listener: socket.socket, port: int, stack: ExitStack) -> None:
    """Proxies connections to `port`, and returns without forwarding the request that uploads the manifest."""
    peers: dict[socket.socket, socket.socket] = {}
    while True:
        readable, _, _ = select.select([listener, *peers], [], [], TIMEOUT)
        assert readable, "the backup did not upload a manifest"
        source = readable[0]
        if source is listener:
            client = stack.enter_context(listener.accept()[0])
            server = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
            peers |= {client: server, server: client}
        elif not (data := source.recv(65536)):
            peers.pop(peers.pop(source)).close()
        elif data.startswith(f"PUT /{BUCKET}/{MANIFEST}".encode()):
            return
        else:
            peers[source].sendall(data)


@pytest.mark.parametrize("bucket", ["plain", "locked"])
def test_incremental_backup_restores_every_opt_out(deployment: Deployment, bucket: str) -> None:
    if bucket == "locked":
        deployment.enable_object_lock()
    for _ in range(2):
        for _ in range(3):
            deployment.opt_out()
        run(*deployment.backup, LOCATION, env=deployment.env)
    deployment.assert_restores(deployment.accounts)


def test_killed_backup_leaves_earlier_backup_intact(deployment: Deployment) -> None:
    deployment.opt_out()
    run(*deployment.backup, LOCATION, env=deployment.env)
    deployment.opt_out()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        proxy = f"http://127.0.0.1:{listener.getsockname()[1]}"
        with running(*deployment.backup, LOCATION, env=deployment.env, AWS_ENDPOINT_URL=proxy) as backup:
            forward_until_manifest_upload(listener, deployment.port, deployment.stack)
            assert backup.poll() is None
    deployment.assert_restores(deployment.accounts[:1])
    run(*deployment.backup, LOCATION, env=deployment.env)
    deployment.assert_restores(deployment.accounts)


def test_follow_resumes_after_store_restart(deployment: Deployment, tmp_path: Path) -> None:
    log = tmp_path / "backup.log"
    deployment.opt_out()
    with running(*deployment.backup, LOCATION, "--follow", env=deployment.env, log=log):
        # `--follow` exits if its first update fails, and the manifest is not that update's last upload.
        wait_until(lambda: "backed up" in log.read_text(), "the first update completes")
        kill(deployment.minio)
        revision = deployment.opt_out()
        wait_until(lambda: "the backup is paused" in log.read_text(), "the backup reports the outage")
        deployment.start_minio()
        deployment.wait_for_backup(revision)
    deployment.assert_restores(deployment.accounts)


def test_follow_writes_one_manifest_version_per_interval(deployment: Deployment) -> None:
    def versions() -> int:
        assert backup.poll() is None, "the backup exited"
        return len(deployment.s3.list_object_versions(Bucket=BUCKET, Prefix=MANIFEST).get("Versions", []))

    deployment.enable_object_lock()
    started = time.monotonic()
    with running(*deployment.backup, LOCATION, "--follow", "--interval", "3s", env=deployment.env) as backup:
        # Without the interval, six versions would take about five seconds and exceed the limit.
        wait_until(lambda: deployment.opt_out() and versions() >= 6, "continuous writes produce six versions")
        deployment.wait_for_backup(deployment.opt_out())
        assert versions() <= (time.monotonic() - started) / 3 + 2
    deployment.assert_restores(deployment.accounts[-1:])


def test_missing_bucket_exits_with_64(deployment: Deployment) -> None:
    result = attempt(*deployment.backup, "s3://missing/cluster", env=deployment.env)
    assert result.returncode == 64 and "bucket does not exist" in result.stderr, result.stderr


def test_wrong_secret_key_exits_with_77(deployment: Deployment) -> None:
    result = attempt(*deployment.backup, LOCATION, env=deployment.env, AWS_SECRET_ACCESS_KEY="wrong-secret")
    assert result.returncode == 77 and "denied" in result.stderr, result.stderr
    assert "wrong-secret" not in result.stderr


def test_read_only_credentials_exit_with_77(deployment: Deployment) -> None:
    statement = {"Effect": "Allow", "Action": ["s3:GetObject", "s3:ListBucket"], "Resource": "arn:aws:s3:::*"}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    # MinIO ignores the role, and restricts the caller's permissions to the session policy.
    role = {"RoleArn": "arn:aws:iam::000000000000:role/reader", "RoleSessionName": "reader"}
    session = deployment.client("sts").assume_role(Policy=policy, **role)["Credentials"]
    credentials = {
        "AWS_ACCESS_KEY_ID": session["AccessKeyId"],
        "AWS_SECRET_ACCESS_KEY": session["SecretAccessKey"],
        "AWS_SESSION_TOKEN": session["SessionToken"],
    }
    result = attempt(*deployment.backup, LOCATION, env=deployment.env | credentials)
    assert result.returncode == 77 and "denied" in result.stderr, result.stderr
