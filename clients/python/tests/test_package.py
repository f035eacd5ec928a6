import hashlib
import sys
from pathlib import Path

from harness import ROOT, run

import refrain
from generate import generate


def test_generated_modules_match_proto_files(tmp_path: Path) -> None:
    def files(package: Path) -> dict[str, bytes]:
        return {path.name: hashlib.sha256(path.read_bytes()).digest() for path in package.glob("v1/*_pb2.py*")}

    generate(tmp_path)
    assert files(Path(refrain.__file__).parent) == files(tmp_path / "refrain"), "run clients/python/generate.py"


def test_package_does_not_hide_generated_stubs(tmp_path: Path) -> None:
    flags = [f"-I{ROOT}/proto", "--python_out=.", "--grpc_python_out=."]
    run(sys.executable, "-m", "grpc_tools.protoc", *flags, *ROOT.glob("proto/refrain/v1/*.proto"), cwd=tmp_path)
    program = "from refrain import Client; from refrain.v1 import decision_pb2_grpc, registry_pb2_grpc"
    run(sys.executable, "-c", program, cwd=tmp_path)


def test_package_includes_py_typed_marker() -> None:
    assert Path(refrain.__file__).with_name("py.typed").exists()
