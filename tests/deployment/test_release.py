"""Installs the artifacts in the directory TEST_RELEASE."""

import json
import os
import re
import shutil
import stat
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
from harness import attempt, run, running, wait_until

ALL_OPTIONS = Path(__file__).with_name("all-options.yaml")
ADA = ["--email", "ada@example.com", "--purpose", "sale"]


def artifact(pattern):
    (path,) = Path(os.environ["TEST_RELEASE"]).glob(pattern)
    return path


@pytest.fixture
def root(tmp_path):
    """An empty root directory, except for the device from which a static binary reads random bytes."""
    (tmp_path / "dev").mkdir()
    for name, minor in (("random", 8), ("urandom", 9)):
        os.mknod(tmp_path / "dev" / name, stat.S_IFCHR | 0o444, os.makedev(1, minor))
    return tmp_path


def test_checksums_cover_every_file():
    directory = artifact("SHA256SUMS").parent
    verified = run("sha256sum", "--check", "SHA256SUMS", cwd=directory).splitlines()
    assert len(verified) == len(list(directory.iterdir())) - 1 == 9


def dpkg(root, *args):
    (root / "var/lib/dpkg/updates").mkdir(parents=True, exist_ok=True)
    run("dpkg", f"--root={root}", f"--log={root}/dpkg.log", "--force-script-chrootless", *args)


@contextmanager
def service(root):
    """Runs the unit's commands in a new root and network namespace, because systemd is not available.

    Yields a function that runs the CLI there.
    """
    units = root / "lib/systemd/system/refrain.service", *root.glob("etc/systemd/system/refrain.service.d/*")
    unit = "".join(file.read_text() for file in units).replace("%d", "/etc/refrain").replace("\\\n", " ")

    def values(key):
        return re.findall(f"^{key}=[-+]?(.*)", unit, re.MULTILINE)

    (root / "run").mkdir(exist_ok=True)
    # The root has no shell, so this command runs outside it.
    run("sh", "-c", re.sub("/(etc|run|var)/", rf"{root}\g<0>", *values("ExecStartPre")))
    variables = values("Environment") + Path(f"{root}{values('EnvironmentFile')[0]}").read_text().split()
    command = [*variables, "chroot", root, *values("ExecStart")[0].split(), "--ready-file=/run/ready.json"]
    (root / "run/ready.json").unlink(missing_ok=True)
    with running("unshare", "--net", "sh", "-c", 'ip link set lo up && exec env "$@"', "-", *command) as node:
        wait_until(lambda: (root / "run/ready.json").exists() or node.poll() is not None)
        assert node.poll() is None
        cli = ["nsenter", f"--target={node.pid}", "--net", "chroot", root, "/usr/bin/refrain"]
        yield lambda *args, timeout="60s": attempt(*cli, *args, "--timeout", timeout)


def assert_waits(cli):
    assert cli("check", *ADA, timeout="5s").returncode not in (0, 3)


def test_debian_package_serves_checks_and_keeps_its_key(root):
    dpkg(root, "--install", artifact("*.deb"))
    for path in (
        "man/man1/refrain-check.1.gz",
        "bash-completion/completions/refrain",
        "zsh/vendor-completions/_refrain",
    ):
        assert (root / "usr/share" / path).stat().st_size > 100
    key = root / "etc/refrain/token.key"
    generated = key.read_text()
    assert key.stat().st_mode & 0o077 == 0
    assert len({path.read_text() for path in key.parent.glob("*.key")}) == 3

    with service(root) as cli:
        assert cli("check", *ADA).stdout.startswith("ALLOW")
        assert cli("opt-out", *ADA).returncode == 0
    dpkg(root, "--install", artifact("*.deb"))
    with service(root) as cli:
        assert cli("check", *ADA).returncode == 3

    dpkg(root, "--purge", "refrain")
    assert key.read_text() == generated
    assert not (root / "usr/bin/refrain").exists()


def test_debian_package_waits_after_a_lost_volume(root):
    dpkg(root, "--install", artifact("*.deb"))
    with service(root) as cli:
        assert cli("opt-out", *ADA).returncode == 0
    shutil.rmtree(root / "var/lib/refrain")
    dpkg(root, "--purge", "refrain")
    dpkg(root, "--install", artifact("*.deb"))
    with service(root) as cli:
        assert_waits(cli)
        assert cli("cluster", "init").returncode == 0
        assert cli("check", *ADA).returncode == 0


def test_debian_package_waits_with_a_replaced_token_key(root):
    dpkg(root, "--install", artifact("*.deb"))
    (root / "etc/refrain/token.key").write_text("5b" * 32)
    with service(root) as cli:
        assert_waits(cli)


def test_debian_package_forms_no_cluster_with_only_a_token_key(root):
    key = root / "etc/refrain/token.key"
    key.parent.mkdir(parents=True)
    key.touch(0o600)
    key.write_text("5b" * 32)
    dpkg(root, "--install", artifact("*.deb"))
    with service(root) as cli:
        assert_waits(cli)
        result = cli("cluster", "init")
        assert result.returncode != 0 and "peer" in result.stderr


@pytest.mark.parametrize("scheme", ["nats", "amqp"])
def test_binary_is_static_and_has_the_relays(root, scheme):
    run("tar", "--strip-components=1", "-xf", artifact("refrain-[0-9]*.tar.gz"), cwd=root)
    relay = ["relay", "--broker", f"{scheme}://127.0.0.1:1", "--from=a", "--to=b", "--aside=c", "--purpose=sale"]
    isolated = ["timeout", "5", "unshare", "--net", "chroot", root, "/refrain"]
    error = attempt(*isolated, *relay, "--person=email=json:email").stderr
    assert "connect" in error and "built without" not in error


def test_image_has_root_certificates():
    image = run("docker", "load", "--input", artifact("refrain-image-*")).split()[-1]
    assert run("docker", "run", "--rm", "--network=none", image, "--version").startswith("refrain ")
    container = run("docker", "create", image).strip()
    try:
        roots = run("docker", "cp", f"{container}:/etc/ssl/certs/ca-certificates.crt", "-")
    finally:
        run("docker", "rm", "--volumes", container)
    assert roots.count("BEGIN CERTIFICATE") > 50


def test_image_waits_with_an_empty_volume_and_requires_separate_keys():
    image = run("docker", "load", "--input", artifact("refrain-image-*")).split()[-1]
    container = run(
        "docker", "run", "--detach", "--network=none", f"--env=REFRAIN_TOKEN_KEY={'5b' * 32}", image
    ).strip()

    def cli(*args, timeout="60s"):
        return attempt("docker", "exec", container, "/refrain", *args, "--timeout", timeout)

    try:
        result = cli("cluster", "init")
        assert result.returncode != 0 and "peer" in result.stderr
        assert_waits(cli)
    finally:
        run("docker", "rm", "--force", "--volumes", container)


def test_renamed_wheel_installs_the_same_package(tmp_path):
    run(sys.executable, "-m", "venv", tmp_path)
    run(tmp_path / "bin/pip", "install", "--quiet", artifact("refrain_client-*.whl"))
    assert "refrain-client" in run(tmp_path / "bin/pip", "list")
    assert run(tmp_path / "bin/python", "-c", "import refrain; print(refrain.Client.__name__)") == "Client\n"


def test_packaged_chart_has_the_alert_rules():
    assert "RefrainNoQuorum" in run("helm", "template", artifact("refrain-chart-*"), "--values", ALL_OPTIONS)


def test_sbom_is_valid_and_lists_only_linked_crates():
    text = artifact("*.cdx.json").read_text()
    assert JsonStrictValidator(SchemaVersion.V1_5).validate_str(text) is None
    names = {component["name"] for component in json.loads(text)["components"]}
    assert {"async-nats", "lapin", "openraft", "sled"} <= names
    assert not {"proptest", "rdkafka", "turmoil"} & names
