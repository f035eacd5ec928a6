"""Installs the artifacts in the directory TEST_RELEASE."""

import json
import os
import re
import stat
import sys
from pathlib import Path

import pytest
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
from harness import attempt, run, running, wait_until

ALL_OPTIONS = Path(__file__).with_name("all-options.yaml")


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


def test_debian_package_serves_checks_and_keeps_its_key(root):
    """Runs the unit's command in a new root and network namespace, because systemd is not available."""
    (root / "var/lib/dpkg/updates").mkdir(parents=True)
    dpkg = ["dpkg", f"--root={root}", f"--log={root}/dpkg.log", "--force-script-chrootless"]
    run(*dpkg, "--install", artifact("*.deb"))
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

    files = ["lib/systemd/system/refrain.service", "etc/systemd/system/refrain.service.d/10-keys.conf"]
    unit = "".join((root / file).read_text() for file in files).replace("%d", "/etc/refrain")
    command = [*re.findall("^Environment=(.*)", unit, re.MULTILINE), "chroot", root]
    command += re.search("^ExecStart=(.*)", unit, re.MULTILINE)[1].split()
    with running("unshare", "--net", "sh", "-c", 'ip link set lo up && exec env "$@"', "-", *command) as node:
        # The node creates this directory only after it has entered its namespace.
        wait_until(lambda: (root / "var/lib/refrain").exists() or node.poll() is not None)
        cli = ["nsenter", f"--target={node.pid}", "--net", "chroot", root, "/usr/bin/refrain"]
        ada = ["--email", "ada@example.com", "--purpose", "sale", "--timeout", "60s"]
        assert run(*cli, "check", *ada).startswith("ALLOW")
        run(*cli, "opt-out", *ada)
        assert attempt(*cli, "check", *ada).returncode == 3

    run(*dpkg, "--install", artifact("*.deb"))
    run(*dpkg, "--purge", "refrain")
    assert key.read_text() == generated
    assert not (root / "usr/bin/refrain").exists()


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
