"""Collects the public names of the CLI, the APIs, the settings and two of the clients."""

import json
import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

from harness import ROOT, Node, attempt, binary, fetch, probe, wait_until

# A scope, such as a command or a message, and one of its members.
Name = tuple[str, str]

HTTP_METHODS = ("get", "put", "post", "delete", "patch", "head")
PROTO_TOKEN = re.compile(
    r"""
      (?:message|enum|service) \s+ (?P<scope>\w+) \s* \{
    | rpc \s+ (?P<rpc>\w+) \s* \( (?P<request>[^)]+) \) \s* returns \s* \( (?P<response>[^)]+) \)
    | (?P<type>(?:repeated\ |optional\ )? (?:map<[^>]+>|[\w.]+)) \s+ (?P<field>\w+)
      \s* = \s* (?P<tag>\d+)
    | (?P<variant>[A-Z][A-Z0-9_]+) \s* = \s* (?P<number>\d+)
    | [{}]
    """,
    re.VERBOSE,
)


def public_names() -> set[Name]:
    return {*cli_names(), *proto_names(), *rest_names(), *setting_names(), *client_names()}


def cli_names(*command: str) -> Iterator[Name]:
    """Yields a command, its flags and its subcommands, or nothing if it does not exist."""
    text = attempt(binary(), *command, "--help").stdout
    if not re.search(" ".join([r"^Usage: \S+", *command]) + r"\b", text, re.MULTILINE):
        return
    if command:
        yield " ".join(["cli", *command[:-1]]), command[-1]
    for flag in re.findall(r"^\s+(?:-\w, )?(--[a-z0-9-]+)", text, re.MULTILINE):
        yield " ".join(["cli", *command]), flag
    # Subcommands can appear under any heading, so try every word that is formatted like one.
    listing = text.partition("Client options:")[0]
    for word in set(re.findall(r"^ {2,4}([a-z][a-z0-9-]+) {2,}\S", listing, re.MULTILINE)):
        if word != "help":
            yield from cli_names(*command, word)


def proto_names() -> Iterator[Name]:
    """Yields the calls, fields and enum values, with their types and numbers."""
    for path in (ROOT / "proto/refrain").rglob("*.proto"):
        text = re.sub(r"//.*", "", path.read_text())
        (package,) = re.findall(r"package ([\w.]+);", text)
        blocks: list[str | None] = []
        for token in PROTO_TOKEN.finditer(text):
            parent = ".".join(filter(None, blocks))
            scope = f"grpc {package}.{parent}"
            if token["rpc"]:
                yield scope, " ".join(map(str.strip, token.group("rpc", "request", "response")))
            elif token["field"]:
                yield scope, " ".join(token.group("field", "type", "tag"))
            elif token["variant"]:
                yield scope, " ".join(token.group("variant", "number"))
            elif token[0] == "}":
                blocks.pop()
            else:
                blocks.append(token["scope"])


def rest_names() -> Iterator[Name]:
    """Yields the routes and the JSON names in a running node's OpenAPI document."""
    with TemporaryDirectory() as directory, Node(Path(directory)) as node:
        wait_until(lambda: probe(f"http://{node.address}/readyz")[0] == 200, "the node is ready")
        document = json.loads(fetch(f"http://{node.address}/openapi.json")[1])
    operations = {
        f"rest {method.upper()} {path}": operation
        for path, methods in document["paths"].items()
        for method, operation in methods.items()
        if method in HTTP_METHODS
    }
    ids = Counter(operation["operationId"] for operation in operations.values())
    for scope, operation in operations.items():
        yield scope, "route"
        # Client generators rename operations that share an ID.
        if ids[operation["operationId"]] == 1:
            yield scope, f"id:{operation['operationId']}"
        for parameter in operation.get("parameters", []):
            yield scope, f"{parameter['in']}:{parameter['name']}"
        for status in operation["responses"]:
            if status.startswith("2"):
                yield scope, f"status:{status}"
    for name, schema in document["components"]["schemas"].items():
        yield from ((f"json {name}", field) for field in schema.get("properties", {}))
        yield from ((f"json {name}", f"={value}") for value in schema.get("enum", []))


def setting_names() -> Iterator[Name]:
    """Yields the keys of the example configuration, which a lint keeps complete."""
    text = (ROOT / "deploy/refrain.toml").read_text()
    for key in re.findall(r"^#? ?([a-z][a-z0-9_]+) = ", text, re.MULTILINE):
        yield "config", key


def client_names() -> Iterator[Name]:
    """Yields the Go client's functions and types, and the TypeScript client's exports."""
    paths = (ROOT / "clients/go").glob("*.go")
    text = "".join(path.read_text() for path in paths if not path.stem.endswith("_test"))
    functions = re.findall(r"^func (?:\(\w+ \*?([A-Z]\w*)\) )?([A-Z]\w*)", text, re.MULTILINE)
    yield from ((f"go {receiver or 'func'}", name) for receiver, name in functions)
    yield from (("go type", name) for name in re.findall(r"^type ([A-Z]\w*)", text, re.MULTILINE))
    text = (ROOT / "clients/typescript/src/index.ts").read_text()
    for exports in re.findall(r"export (?:type )?\{([^}]*)\}", text):
        yield from (("typescript", name) for name in re.findall(r"(\w+)\s*(?:,|$)", exports))
