"""Single and batched checks."""

import re
from collections.abc import Iterable, Iterator
from itertools import islice
from time import monotonic
from typing import TypedDict

from ._decision import Decision, Decisions
from ._error import Error, from_item, invalid_response
from ._identifier import Person, messages
from ._nodes import Nodes
from ._settings import Settings
from ._warnings import distinct
from .v1.decision_pb2 import BatchCheckItem, BatchCheckRequest, BatchCheckResponse, CheckRequest, CheckResponse
from .v1.types_pb2 import DECISION_ALLOW, DECISION_DENY

ITEMS_MAX = 1000
BYTES_MAX = 1 << 20
_IDENTIFIERS_MAX = 16
_DUPLICATE_IDENTIFIER = "DUPLICATE_IDENTIFIER"
_ZERO_ID = re.compile("0{8}-0{4}-0{4}-0{4}-0{12}|0{32}")


class CheckOptions(TypedDict, total=False):
    """Optional fields of `CheckRequest`."""

    region: str
    min_revision: int
    want_stamp: bool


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
        if error.reason != _DUPLICATE_IDENTIFIER:
            return Decision(error=error), 0
    sent = monotonic()
    try:
        return (await _check_separately(nodes, [request], None))[0], sent
    except Error as error:
        return Decision(error=error), 0


async def check_batch(
    nodes: Nodes, batch: list[CheckRequest], attempt_timeout: float | None = None
) -> tuple[list[Decision], float]:
    decisions, sent = await send_batch(nodes, batch, attempt_timeout)
    duplicates = [
        index
        for index, decision in enumerate(decisions)
        if decision.error and decision.error.reason == _DUPLICATE_IDENTIFIER
    ]
    try:
        retried = await _check_separately(nodes, [batch[index] for index in duplicates], attempt_timeout)
    except Error as error:
        # Fail only these items, so that denials in the rest of the batch are not delayed.
        retried = [Decision(error=error)] * len(duplicates)
    for index, decision in zip(duplicates, retried, strict=True):
        decisions[index] = decision
    return decisions, sent


async def _check_separately(
    nodes: Nodes, requests: list[CheckRequest], attempt_timeout: float | None
) -> list[Decision]:
    """Checks each identifier separately and returns the strictest decision per request.

    An older node rejects a request that contains two spellings of the same identifier. The client cannot detect such
    duplicates in advance, so it calls this function after the rejection.
    """
    decisions: list[Decision] = []
    for batch in batches(part for request in requests for part in _split_by_identifier(request)):
        decisions += (await send_batch(nodes, batch, attempt_timeout))[0]
    remaining = iter(decisions)
    return [_merge(request, list(islice(remaining, len(request.identifiers)))) for request in requests]


def _is_placeholder(decision: Decision) -> bool:
    return any(warning.reason == "VALUE_PLACEHOLDER" for warning in decision.warnings)


def _merge(request: CheckRequest, decisions: list[Decision]) -> Decision:
    """Returns the strictest decision, with the warnings of all of them."""
    # The server ignores the all-zero ID beside a real identifier, but only within one request.
    if not all(map(_is_placeholder, decisions)):
        decisions = [
            decision
            for identifier, decision in zip(request.identifiers, decisions, strict=True)
            if not (_is_placeholder(decision) and _ZERO_ID.fullmatch(identifier.value.strip()))
        ]
    strictest = max(decisions, key=_strictness)
    if strictest.answer is not None:
        warnings = distinct(warning for decision in decisions for warning in decision.warnings)
        strictest.answer.ClearField("warnings")
        strictest.answer.warnings.extend(warnings)
    return strictest


def _split_by_identifier(request: CheckRequest) -> Iterator[CheckRequest]:
    for identifier in request.identifiers:
        part = CheckRequest()
        part.CopyFrom(request)
        del part.identifiers[:]
        part.identifiers.append(identifier)
        # A stamp would cover only this identifier, but the caller would assume that it covers all of them.
        part.want_stamp = False
        yield part


def _strictness(decision: Decision) -> tuple[bool, ...]:
    """Returns a sort key that ranks less permissive decisions higher, matching the server's order."""
    reason = decision.reason
    return decision.error is not None, not decision, reason == "OPTED_OUT", reason == "OVERRIDDEN"


async def send_batch(
    nodes: Nodes, batch: list[CheckRequest], attempt_timeout: float | None, *, retry: bool = True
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
