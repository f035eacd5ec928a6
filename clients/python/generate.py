"""Writes the messages in src/refrain/v1 anew. Run it after a change in proto/."""

import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent


def generate(folder: Path) -> None:
    files = [f"refrain/v1/{name}.proto" for name in ("decision", "journal", "preference", "types", "watch")]
    flags = [f"-I{HERE.parents[1] / 'proto'}", f"--python_out={folder}", f"--pyi_out={folder}"]
    subprocess.run([sys.executable, "-m", "grpc_tools.protoc", *flags, *files], check=True, timeout=120)


if __name__ == "__main__":
    generate(HERE / "src")
