import shutil
import sys

import pytest
from harness import ROOT, Node, binary, run
from nodes import Cluster

DRIVERS = ROOT / "tests/conformance/drivers"


@pytest.fixture(scope="session")
def cluster(tmp_path_factory):
    with Cluster.running(tmp_path_factory.mktemp("cluster")) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def secure(tmp_path_factory):
    """A node with TLS and one principal. Its parent directory has the CA files and the token."""
    directory = tmp_path_factory.mktemp("secure")
    for name in ("secure", "untrusted"):
        run(binary(), "cert", "127.0.0.1", "--folder", directory / name)
    config = directory / "refrain.toml"
    token = run(binary(), "principal", "new", "service", "--permissions", "check", "--config", config)
    (directory / "token").write_text(token)
    with Node(directory / "node", "--config", config, "--tls-cert", directory / "secure/127.0.0.1.pem") as node:
        yield node


@pytest.fixture(scope="session")
def groups(tmp_path_factory):
    """A node with the group type `workspace`. Its parent directory has a token with all permissions."""
    directory = tmp_path_factory.mktemp("groups")
    config = directory / "refrain.toml"
    alice, bob = (
        run(binary(), "principal", "new", name, "--permissions=all", "--config", config).strip()
        for name in ("alice", "bob")
    )
    (directory / "token").write_text(alice)
    with Node(directory / "node", "--config", config) as node:
        configure = ["namespace", "configure", "default", "--group-types=workspace", "--propose"]
        proposal = run(binary(), *configure, REFRAIN_ENDPOINT=node.address, REFRAIN_TOKEN=alice)
        change = proposal.split("changes approve ")[1].split()[0]
        run(binary(), "changes", "approve", change, REFRAIN_ENDPOINT=node.address, REFRAIN_TOKEN=bob)
        yield node


@pytest.fixture(scope="session")
def packages(tmp_path_factory):
    """A directory with the release's Go and npm packages."""
    directory = tmp_path_factory.mktemp("packages")
    run(ROOT / "deploy/release/build", "--only", "typescript,go", directory)
    return directory


@pytest.fixture(scope="session")
def rust():
    return [binary().parent / "examples/conformance"]


@pytest.fixture(scope="session")
def python():
    return [sys.executable, DRIVERS / "driver.py"]


@pytest.fixture(scope="session")
def typescript(tmp_path_factory, packages):
    project = tmp_path_factory.mktemp("typescript")
    run("npm", "install", "--offline", "--no-audit", "--prefix", project, *packages.glob("*.tgz"))
    return ["node", shutil.copy(DRIVERS / "driver.mjs", project)]


@pytest.fixture(scope="session")
def go(tmp_path_factory, packages):
    project = tmp_path_factory.mktemp("go")
    shutil.copy(DRIVERS / "driver.go", project)
    run("tar", "-xf", *packages.glob("*.tar.gz"), cwd=project)
    for command in ("mod init driver", "mod edit -replace refrain.example/refrain=./refrain-go", "mod tidy", "build"):
        run("go", *command.split(), cwd=project)
    return [project / "driver"]
