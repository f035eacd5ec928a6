"""A `refrain sync` process with its configuration and state directory."""

import json
import os
import re

from cluster import PURPOSE
from harness import attempt, binary, kill, spawn
from support import SENSITIVE, TIMEOUT, fetch, wait_until

# A connector must not find real credentials in the environment or the instance metadata.
ENVIRONMENT = {"PATH": os.environ["PATH"], "AWS_EC2_METADATA_DISABLED": "true"}


def toml(value):
    if isinstance(value, dict):
        return "{" + ", ".join(f'"{key}" = {toml(item)}' for key, item in value.items()) + "}"
    return json.dumps(value)


class Connector:
    """Runs one provider's connector. A setting of `None` is omitted, and an audience list becomes a file."""

    def __init__(self, directory, cluster, fake, name=None, **settings):
        self.directory, self.cluster, self.fake, self.name = directory, cluster, fake, name or fake.kind
        self.config, self.log, self.state = directory / "sync.toml", directory / "sync.log", directory / "state"
        self.process = self.address = None
        self.environment = dict(ENVIRONMENT)
        directory.mkdir()
        self.log.touch()
        defaults = {"purpose": PURPOSE, "fallback_purposes": ["marketing"], "requests_per_second": 1000}
        if fake.kind != "webhook":
            defaults |= {"api_url": fake.url, "poll": "1s"}
        elif "audience" not in settings:
            settings |= {"url": None, "url_secret_file": None}
        lines = [f'state_dir = "{self.state}"', "[cluster]"]
        lines += [f"endpoints = {toml([f'http://{address}' for address in cluster.addresses])}", "[webhooks]"]
        lines += ['listen = "127.0.0.1:0"', f'public_url = "{fake.public_url}"', f"[{fake.kind}.{self.name}]"]
        for key, value in (defaults | fake.settings() | settings).items():
            if value is None:
                continue
            if key.endswith("_file"):
                value = self.write(key, value + "\n")
            elif key == "audience" and isinstance(value, list):
                value = {"file": self.write("audience.csv", "\n".join(["email", *value, ""]))}
            lines.append(f"{key} = {toml(value)}")
        self.write(self.config.name, "\n".join(lines))

    def write(self, name, text):
        temporary = self.directory / "temporary"
        temporary.touch(0o600)
        temporary.write_text(text)
        return str(temporary.replace(self.directory / name))

    def edit(self, old, new):
        text = self.config.read_text()
        assert old in text
        self.write(self.config.name, text.replace(old, new))

    def add_sibling(self, scope, scopes):
        """Adds a connector for another scope of the same account to the configuration."""
        text = self.config.read_text()
        section = text[text.index(f"[{self.fake.kind}.") :].replace(f".{self.name}]", ".sibling]")
        section = re.sub(r"^(topic|group|tag) = .*", rf"\1 = {scope}", section, flags=re.M)
        self.config.write_text(f"{text}\n{re.sub(r'scopes = .*', f'scopes = {scopes}', section)}")

    def age_ledger(self):
        """Moves all times in the ledger one hour into the past."""
        ledger = self.state / self.name / "ledger"
        ledger.write_text(re.sub(r"\b\d{13}\b", lambda at: str(int(at[0]) - 3_600_000), ledger.read_text()))

    def start(self):
        offset = len(self.log.read_text())
        self.process = spawn(binary(), "sync", "--config", self.config, log=self.log, env=self.environment)

        def listening():
            assert self.process.poll() is None, self.log.read_text()
            return re.search(r"listening on (127\.0\.0\.1:\d+)\D", self.log.read_text()[offset:])

        self.address = wait_until(listening, "the connector listens")[1]
        return self

    def kill(self):
        if self.process:
            kill(self.process)
            self.process = None

    def _attempt(self, *args):
        return attempt(binary(), "sync", *args, "--config", self.config, env=self.environment, timeout=TIMEOUT)

    def run(self, *args, check=True, private=False):
        """Runs a command. Its output is checked for leaks unless it is `private`, meant to show addresses."""
        result = self._attempt(*args)
        with self.log.open("a") as log:
            log.write(result.stderr + ("" if private or "--show-identifiers" in args else result.stdout))
        assert result.returncode == 0 or not check, result.stderr
        return result

    def once(self):
        return json.loads(self.run("--once", "-o", "json").stdout)

    def planned(self):
        """Returns the (action, identifier) pairs of a dry run."""
        lines = self.run("--dry-run", "--show-identifiers", "-o", "json").stdout.splitlines()
        return {(row["action"], row["identifier"]) for row in map(json.loads, lines) if "action" in row}

    def status(self):
        reports = json.loads(self.run("status", "-o", "json", check=False).stdout)["connectors"]
        return next((report["status"] for report in reports if report["status"]["name"] == self.name), {})

    def skipped(self):
        """Returns the status's counts of skipped items, by reason."""
        return {items["reason"]: int(items["count"]) for items in self.status().get("skipped", [])}

    def request(self, hook, method="POST"):
        return fetch(f"http://{self.address}/{self.name}{hook.query}", method, hook.body.encode(), hook.headers)

    def deliver(self, hook):
        return self.request(hook)[0]

    def leaks(self):
        status = self._attempt("status", "-o", "json").stdout
        texts = {"log": self.log.read_text(), "status": status, "metrics": self.cluster.metrics()}
        for path in filter(lambda path: path.is_file(), self.state.rglob("*")):
            texts[path.name] = path.name + path.read_text("latin-1")
        return [(source, value) for source, text in texts.items() for value in SENSITIVE if value in text]
