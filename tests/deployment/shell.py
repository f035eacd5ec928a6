"""Running commands, and the shell blocks of the manual."""

import os
import re
import subprocess
import textwrap
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "deploy/helm/refrain"
ALL_OPTIONS = Path(__file__).with_name("all-options.yaml")


def attempt(*args, **variables):
    options = {name: variables.pop(name) for name in ("input", "cwd") if name in variables}
    environment = {name: value for name, value in os.environ.items() if not name.startswith("REFRAIN_")} | variables
    return subprocess.run(args, env=environment, capture_output=True, text=True, timeout=400, **options)


def run(*args, **variables):
    result = attempt(*args, **variables)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def wait_until(condition):
    deadline = time.monotonic() + 120
    while not (value := condition()):
        assert time.monotonic() < deadline, "timed out waiting for the condition"
        time.sleep(0.2)
    return value


def block(page, marker):
    """Returns the shell block of a guide that contains the marker."""
    text = (ROOT / "docs/guides" / page).read_text()
    (found,) = [one for one in re.findall(r"```sh\n(.*?)```", text, re.DOTALL) if marker in one]
    return textwrap.dedent(found)
