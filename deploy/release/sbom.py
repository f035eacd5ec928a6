"""Prints a CycloneDX bill of materials for the release binary."""

import json
import platform
import re
import subprocess
import tomllib
from pathlib import Path
from typing import Any
from urllib.parse import quote

ROOT = Path(__file__).resolve().parents[2]


def dependency_tree() -> list[tuple[int, str, str, str]]:
    """Returns the depth, name, version and license of each crate that is linked into the binary."""
    command = ["cargo", "tree", "--locked", "--package", "refrain", "--features", "nats,rabbitmq"]
    command += ["--edges", "normal,no-proc-macro", "--prefix", "depth", "--format", "{p}|{l}|", "--color", "never"]
    lines = subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout
    rows = re.findall(r"^(\d+)(\S+) v([^ |]+)[^|]*\|([^|]*)\|", lines, re.MULTILINE)
    return [(int(depth), name, version, terms) for depth, name, version, terms in rows]


def main() -> None:
    packages = tomllib.loads((ROOT / "Cargo.lock").read_text())["package"]
    checksums = {(package["name"], package["version"]): package.get("checksum") for package in packages}
    components: dict[str, dict[str, Any]] = {}
    edges: dict[str, set[str]] = {}
    path: list[str] = []
    for depth, name, version, terms in dependency_tree():
        reference = f"{name}@{version}"
        component: dict[str, Any] = {"type": "library", "bom-ref": reference, "name": name, "version": version}
        if terms:
            # Old crates separate alternatives with a slash.
            component["licenses"] = [{"expression": re.sub(" */ *", " OR ", terms)}]
        # Workspace crates have no checksum. They also get no package URL, which would point to crates.io.
        if checksum := checksums[name, version]:
            component["purl"] = f"pkg:cargo/{name}@{quote(version)}"
            component["hashes"] = [{"alg": "SHA-256", "content": checksum}]
        components[reference] = component
        edges.setdefault(reference, set())
        path[depth:] = [reference]
        if depth:
            edges[path[-2]].add(reference)
    application = components.pop(path[0]) | {"type": "application"}
    components["glibc"] = {"type": "library", "bom-ref": "glibc", "name": "glibc", "version": platform.libc_ver()[1]}
    components["glibc"]["licenses"] = [{"expression": "LGPL-2.1-or-later"}]
    edges[path[0]].add("glibc")
    bom = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": application},
        "components": [components[reference] for reference in sorted(components)],
        "dependencies": [{"ref": reference, "dependsOn": sorted(edges[reference])} for reference in sorted(edges)],
    }
    print(json.dumps(bom, indent=2))


if __name__ == "__main__":
    main()
