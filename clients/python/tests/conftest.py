import socket
from collections.abc import Iterator

import pytest
from stand_in import StandIn
from support import Node, patient, serve, somebody

from refrain import Client
from refrain._background import run


@pytest.fixture(scope="session")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with serve(tmp_path_factory.mktemp("node")) as node:
        with patient(node.address) as client:
            client.check(somebody(), "sale").require()
        yield node


@pytest.fixture
def client(node: Node) -> Iterator[Client]:
    with patient(node.address) as client:
        yield client


@pytest.fixture
def dead() -> Iterator[str]:
    """An address that refuses connections, and that nobody else can take."""
    with socket.socket() as held:
        held.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{held.getsockname()[1]}"


@pytest.fixture
def stand_in() -> Iterator[StandIn]:
    stand_in = StandIn()
    run(stand_in.start())
    yield stand_in
    run(stand_in.stop())
