"""Single and batched checks."""

from collections.abc import Iterable, Iterator
from typing import TypedDict

from ._decision import Decision, Decisions
from ._error import Error, from_item, invalid_response
from ._identifier import Person, messages
from ._nodes import Nodes
from ._settings import Settings
from .v1.decision_pb2 import BatchCheckItem, BatchCheckRequest, BatchCheckResponse, CheckRequest, CheckResponse
from .v1.types_pb2 import DECISION_ALLOW, DECISION_DENY

ITEMS_MAX = 1000
BYTES_MAX = 1 << 20
_IDENTIFIERS_MAX = 16


class CheckOptions(TypedDict, total=False):
    """Optional fields of `CheckRequest`."""

    region: str
    min_revision: int
    want_stamp: bool
    gpc: bool
    """Whether the person's browser sent `Sec-GPC: 1`. Denies the GPC purposes, and records nothing."""


def check_request(settings: Settings, person: Person, purpose: str, options: CheckOptions) -> CheckRequest:
    return CheckRequest(
        # One excess identifier makes the server reject the item. An oversized item could fail the whole batch.
        identifiers=messages(person)[: _IDENTIFIERS_MAX + 1],
        purpose=purpose,
        namespace=settings.namespace,
        service=settings.service,
        schema_version=settings.schema_version,
        **options,
    )


def batches(requests: Iterable[CheckRequest]) -> Iterator[list[CheckRequest]]:
    batch: list[CheckRequest] = []
    size = 0
    for request in requests:
        batch.append(request)
        size += request.ByteSize()
        if len(batch) == ITEMS_MAX or size >= BYTES_MAX:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch


async def check(nodes: Nodes, request: CheckRequest, deadline: float | None = None) -> tuple[Decision, float]:
    """Returns the decision and the monotonic time at which the request was sent."""
    try:
        response, sent = await nodes.call("DecisionService/Check", request, CheckResponse, deadline=deadline)
        return _decision(request, response), sent
    except Error as error:
        return Decision(error=error), 0


async def check_batch(
    nodes: Nodes, batch: list[CheckRequest], attempt_timeout: float | None = None, *, retry: bool = True
) -> tuple[list[Decision], float]:
    request = BatchCheckRequest(items=batch)
    response, sent = await nodes.call(
        "DecisionService/BatchCheck", request, BatchCheckResponse, attempt_timeout, retry=retry
    )
    if len(response.results) != len(batch):
        raise invalid_response("the number of results does not match the number of requests")
    return list(map(_item, batch, response.results)), sent


async def check_many(nodes: Nodes, people: list[Person], purpose: str, options: CheckOptions) -> Decisions:
    decisions: list[Decision] = []
    try:
        for batch in batches(check_request(nodes.settings, person, purpose, options) for person in people):
            decisions += (await check_batch(nodes, batch))[0]
    except Error as error:
        # Skip the remaining batches. If the cluster is down, each would wait for the full deadline.
        decisions += [Decision(error=error)] * (len(people) - len(decisions))
    return Decisions(decisions)


def _item(request: CheckRequest, item: BatchCheckItem) -> Decision:
    return Decision(error=from_item(item.error)) if item.HasField("error") else _decision(request, item.ok)


def _decision(request: CheckRequest, response: CheckResponse) -> Decision:
    if response.decision not in (DECISION_ALLOW, DECISION_DENY):
        return Decision(error=invalid_response("the response contains no decision"))
    if response.revision < request.min_revision:
        return Decision(error=invalid_response("the response is older than min_revision"))
    return Decision(response)
