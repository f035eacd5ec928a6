"""Processing reports."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import UTC, datetime

from google.protobuf.timestamp_pb2 import Timestamp

from ._identifier import Person, messages
from ._nodes import Nodes
from .v1 import monitor_pb2
from .v1.monitor_pb2 import ReportProcessingRequest, ReportProcessingResponse


@dataclass(frozen=True)
class Processing:
    """One use of a person's data. Set `decision_id` or `stamp` to prove that a check preceded it."""

    person: Person
    purpose: str
    processed_at: datetime = field(default_factory=lambda: datetime.now(UTC))
    decision_id: str = ""
    stamp: str = field(default="", repr=False)


def _message(use: Processing) -> monitor_pb2.Processing:
    processed_at = Timestamp()
    # Protobuf would treat a naive datetime as UTC.
    processed_at.FromDatetime(use.processed_at.astimezone())
    return monitor_pb2.Processing(
        identifiers=messages(use.person),
        purpose=use.purpose,
        processed_at=processed_at,
        decision_id=use.decision_id,
        stamp=use.stamp,
    )


async def report_processing(nodes: Nodes, uses: Iterable[Processing]) -> ReportProcessingResponse:
    settings = nodes.settings
    request = ReportProcessingRequest(
        namespace=settings.namespace,
        service=settings.service,
        schema_version=settings.schema_version,
        reports=map(_message, uses),
    )
    response, _ = await nodes.call(
        "MonitorService/ReportProcessing", request, ReportProcessingResponse, idempotent=False
    )
    return response
