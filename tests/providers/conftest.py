from contextlib import ExitStack

import pytest
from cluster import Cluster
from connector import Connector
from fakes import specs


def pytest_terminal_summary(terminalreporter):
    if not specs.DIRECTORY:
        terminalreporter.write_line(f"NOTICE: {specs.NOTICE}", yellow=True)


@pytest.fixture(scope="session")
def cluster(tmp_path_factory):
    with Cluster.running(tmp_path_factory.mktemp("cluster"), 1) as cluster:
        yield cluster


@pytest.fixture
def serve():
    """Starts fakes, and fails the test if one of them received an invalid request."""
    with ExitStack() as stack:
        yield lambda kind: stack.enter_context(kind())


@pytest.fixture
def fake(request, serve):
    return serve(request.param)


@pytest.fixture
def connect(tmp_path, cluster, serve):
    """Creates connectors, and fails the test if one of them crashed or leaked an address or a credential."""
    connectors = []

    def create(fake, cluster=cluster, **settings):
        connectors.append(Connector(tmp_path / f"connector{len(connectors)}", cluster, fake, **settings))
        return connectors[-1]

    yield create
    exited = [c.name for c in connectors if c.process and c.process.poll() is not None]
    for connector in connectors:
        connector.kill()
        print(connector.log.read_text()[-3000:])
    assert not exited
    assert [leak for connector in connectors for leak in connector.leaks()] == []
