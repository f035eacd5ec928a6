"""A channel that detects when a node rejects a plaintext connection."""

from asyncio import BaseTransport

from grpclib import client
from grpclib.protocol import H2Protocol
from h2.errors import ErrorCodes
from h2.events import ConnectionTerminated


class Channel(client.Channel):
    """Records the error code of a GOAWAY frame, which grpclib reports only as a lost connection."""

    needs_tls = False

    def _protocol_factory(self) -> H2Protocol:
        return _Protocol(self)


class _Protocol(H2Protocol):
    def __init__(self, channel: Channel) -> None:
        super().__init__(client.Handler(), channel._config, channel._h2_config)
        self._channel = channel

    def connection_made(self, transport: BaseTransport) -> None:
        super().connection_made(transport)
        self.processor.processors[ConnectionTerminated] = self._on_goaway

    def _on_goaway(self, event: ConnectionTerminated) -> None:
        self._channel.needs_tls = self._channel._ssl is None and event.error_code == ErrorCodes.INADEQUATE_SECURITY
        self.processor.process_connection_terminated(event)
