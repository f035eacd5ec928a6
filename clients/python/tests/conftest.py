from collections.abc import Iterator

import pytest
from harness import Node, closed_address
from stand_in import MockNode
from support import new_client, random_person

from refrain import Client
from refrain._background import run


@pytest.fixture(scope="session")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with Node(tmp_path_factory.mktemp("node")) as node:
        with new_client(node.address) as client:
            client.check(random_person(), "sale").require()
        yield node


@pytest.fixture
def client(node: Node) -> Iterator[Client]:
    with new_client(node.address) as client:
        yield client


@pytest.fixture
def dead() -> Iterator[str]:
    with closed_address() as address:
        yield address


@pytest.fixture
def stand_in() -> Iterator[MockNode]:
    stand_in = MockNode()
    run(stand_in.start())
    yield stand_in
    run(stand_in.stop())
