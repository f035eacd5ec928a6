import hashlib
from pathlib import Path

import refrain
from generate import generate


def test_the_installed_messages_match_the_proto_files(tmp_path: Path) -> None:
    def files(package: Path) -> dict[str, bytes]:
        return {it.name: hashlib.sha256(it.read_bytes()).digest() for it in package.glob("v1/*_pb2.py*")}

    generate(tmp_path)
    assert files(Path(refrain.__file__).parent) == files(tmp_path / "refrain"), "run clients/python/generate.py"


def test_the_package_says_that_it_is_typed() -> None:
    assert Path(refrain.__file__).with_name("py.typed").exists()
