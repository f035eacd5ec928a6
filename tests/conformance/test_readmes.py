"""Follows each client's README and the testing guide in a project outside the checkout."""

import re
import shutil
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest
from harness import ENVIRONMENT, ROOT, binary, code_blocks, free_port, probe, run, running, wait_until


@pytest.fixture
def project(request, tmp_path, cluster, packages):
    """Installs the package. Returns the README's other code blocks, the service's URL and the environment."""
    port = free_port()
    text = (ROOT / "clients" / request.param / "README.md").read_text()
    # The port comes last, because it can contain the account ID's digits.
    text = text.replace("4711", tmp_path.name).replace("8000", str(port))
    # The Gin example needs a module from the network.
    install, *blocks = (block for block in code_blocks(text) if "gin.Context" not in block)
    shutil.copytree(packages, tmp_path, dirs_exist_ok=True)
    environment = ENVIRONMENT | {
        "PATH": f"{binary().parent}:{ENVIRONMENT['PATH']}",
        "REFRAIN_ENDPOINT": ",".join(node.address for node in cluster.leader_first()),
        "npm_config_offline": "true",
        "npm_config_prefix": str(tmp_path),
        "GOPROXY": "off",
    }
    run("bash", "-ec", install, cwd=tmp_path, env=environment)
    return blocks, f"http://127.0.0.1:{port}", environment


@pytest.mark.parametrize("project", ["typescript", "go"], indirect=True)
def test_service_survives_a_killed_node(project, tmp_path, cluster):
    (service, commands, _), url, environment = project
    if service.startswith("package main"):
        (tmp_path / "main.go").write_text(service)
        run("go", "build", cwd=tmp_path, env=environment)
        command = ["./shop"]
    else:
        (tmp_path / "server.mjs").write_text(service)
        command = ["node", "server.mjs"]
    statuses, done = [], Event()

    def status(account):
        return probe(url, headers={"x-account": account})[0]

    def load():
        while not done.is_set():
            statuses.append(status(tmp_path.name))

    with running(*command, cwd=tmp_path, env=environment), ThreadPoolExecutor() as pool:
        try:
            wait_until(lambda: probe(url)[0] == 403)
            output = run("bash", "-ec", commands, env=environment).splitlines()
            assert (output[0], output[-1]) == ("Recommended for you", "Forbidden")
            loads = [pool.submit(load) for _ in range(2)]
            leader, follower, _ = cluster.leader_first()
            leader.kill()
            count = len(statuses)
            wait_until(lambda: statuses[count:].count(403) > 50)
            assert status("another") == 200
            follower.kill()
            assert status("another") == 503
        finally:
            done.set()
    assert [one.result() for one in loads] and 200 not in statuses


@pytest.mark.parametrize("project", ["typescript"], indirect=True)
def test_typescript_example_compiles_and_runs(project, tmp_path):
    blocks, _, environment = project
    (tmp_path / "example.mts").write_text(blocks[2])
    types = ["--typeRoots", ROOT / "clients/typescript/node_modules/@types", "--types", "node", "--skipLibCheck"]
    run("tsc", "--strict", "--module", "nodenext", "--target", "es2022", *types, "example.mts", cwd=tmp_path)
    output = run("node", "example.mjs", cwd=tmp_path, env=environment)
    assert re.fullmatch(r"send with /u/\S+\n\[ true, true \]\n\d+ opt_out\n", output)


@pytest.mark.parametrize("project", ["go"], indirect=True)
def test_go_example_compiles_and_runs(project, tmp_path):
    (service, _, example), _, environment = project
    start = service[: service.index("\tguard :=")].replace('"net/http"', '"context"; "errors"')
    call = "if err := example(context.Background(), client); err != nil { log.Fatal(err) } }"
    function = f"func example(ctx context.Context, client *refrain.Client) error {{\n{example}return nil }}"
    (tmp_path / "main.go").write_text(f"{start}{call}\n{function}")
    assert run("go", "run", ".", cwd=tmp_path, env=environment) == "skip: opted_out\n"


@pytest.mark.parametrize(
    ("project", "language", "suffix", "command", "success"),
    [
        ("typescript", "js", ".test.mjs", "node --test --test-reporter=tap", "\nok "),
        ("go", "go", "_test.go", "go test -v", "--- PASS"),
    ],
    indirect=["project"],
    ids=["typescript", "go"],
)
def test_testing_guide_passes(project, language, suffix, command, success, tmp_path):
    *_, environment = project
    examples = code_blocks((ROOT / "docs/guides/testing.md").read_text(), language)
    for name, example in zip(("stub", "node"), examples, strict=True):
        (tmp_path / f"{name}{suffix}").write_text(example)
    assert run(*command.split(), cwd=tmp_path, env=environment).count(success) == 2
