"""Regenerates the protobuf modules in src/refrain/v1. Run this script after changing proto/."""

import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent


def generate(out_dir: Path) -> None:
    names = ("decision", "explanation", "journal", "monitor", "preference", "types", "watch")
    files = [f"refrain/v1/{name}.proto" for name in names]
    flags = [f"-I{HERE.parents[1] / 'proto'}", f"--python_out={out_dir}", f"--pyi_out={out_dir}"]
    subprocess.run([sys.executable, "-m", "grpc_tools.protoc", *flags, *files], check=True, timeout=120)


if __name__ == "__main__":
    generate(HERE / "src")
