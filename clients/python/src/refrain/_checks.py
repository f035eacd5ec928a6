"""Questions, in batches that a node takes."""

from collections.abc import Iterable, Iterator
from itertools import islice
from time import monotonic
from typing import TypedDict

from ._decision import Decision, Decisions
from ._error import Error, from_item, invalid_answer
from ._identifier import Person, messages
from ._nodes import Nodes
from ._settings import Settings
from .v1.decision_pb2 import BatchCheckItem, BatchCheckRequest, BatchCheckResponse, CheckRequest, CheckResponse
from .v1.types_pb2 import DECISION_ALLOW, DECISION_DENY

_ITEMS_MAX = 1000
_BYTES_MAX = 1 << 20
_IDENTIFIERS_MAX = 16
_SAME_TWICE = "DUPLICATE_IDENTIFIER"


class CheckOptions(TypedDict, total=False):
    """As in `CheckRequest`."""

    region: str
    min_revision: int
    want_stamp: bool


def question(settings: Settings, person: Person, purpose: str, options: CheckOptions) -> CheckRequest:
    identifiers = messages(person)
    return CheckRequest(
        # A node refuses none as it refuses too many, and thousands would spoil the whole batch.
        identifiers=identifiers if len(identifiers) <= _IDENTIFIERS_MAX else [],
        purpose=purpose,
        namespace=settings.namespace,
        service=settings.service,
        schema_version=settings.schema_version,
        **options,
    )


def batches(questions: Iterable[CheckRequest]) -> Iterator[list[CheckRequest]]:
    batch: list[CheckRequest] = []
    size = 0
    for asked in questions:
        batch.append(asked)
        size += asked.ByteSize()
        if len(batch) == _ITEMS_MAX or size >= _BYTES_MAX:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch


async def check(nodes: Nodes, asked: CheckRequest) -> tuple[Decision, float]:
    """The decision, and when its question was sent."""
    try:
        answer, sent = await nodes.call("DecisionService/Check", asked, CheckResponse)
        return _decision(asked, answer), sent
    except Error as error:
        if error.reason != _SAME_TWICE:
            return Decision(error=error), 0
    sent = monotonic()
    try:
        return (await _one_by_one(nodes, [asked], None))[0], sent
    except Error as error:
        return Decision(error=error), 0


async def check_batch(
    nodes: Nodes, batch: list[CheckRequest], attempt_timeout: float | None = None
) -> tuple[list[Decision], float]:
    decisions, sent = await _ask(nodes, batch, attempt_timeout)
    refused = [at for at, it in enumerate(decisions) if it.error and it.error.reason == _SAME_TWICE]
    try:
        again = await _one_by_one(nodes, [batch[at] for at in refused], attempt_timeout)
    except Error as error:
        # The others have their answers, and a no among them must not wait.
        again = [Decision(error=error)] * len(refused)
    for at, decision in zip(refused, again, strict=True):
        decisions[at] = decision
    return decisions, sent


async def _one_by_one(nodes: Nodes, questions: list[CheckRequest], attempt_timeout: float | None) -> list[Decision]:
    """For people with two spellings of one identifier. Only a node knows which, so each is asked for alone."""
    decisions: list[Decision] = []
    for batch in batches(part for asked in questions for part in _parts(asked)):
        decisions += (await _ask(nodes, batch, attempt_timeout))[0]
    each = iter(decisions)
    return [max(islice(each, len(asked.identifiers)), key=_strictness) for asked in questions]


def _parts(asked: CheckRequest) -> Iterator[CheckRequest]:
    for identifier in asked.identifiers:
        part = CheckRequest()
        part.CopyFrom(asked)
        del part.identifiers[:]
        part.identifiers.append(identifier)
        # It would vouch for one identifier, and be taken for all.
        part.want_stamp = False
        yield part


def _strictness(decision: Decision) -> tuple[bool, ...]:
    """The least permissive answer counts, as on a node."""
    reason = decision.reason
    return decision.error is not None, not decision, reason == "OPTED_OUT", reason == "OVERRIDDEN"


async def _ask(nodes: Nodes, batch: list[CheckRequest], attempt_timeout: float | None) -> tuple[list[Decision], float]:
    request = BatchCheckRequest(items=batch)
    answer, sent = await nodes.call("DecisionService/BatchCheck", request, BatchCheckResponse, attempt_timeout)
    if len(answer.results) != len(batch):
        raise invalid_answer("the number of answers isn't that of the questions")
    return list(map(_item, batch, answer.results)), sent


async def check_many(nodes: Nodes, people: list[Person], purpose: str, options: CheckOptions) -> Decisions:
    decisions: list[Decision] = []
    try:
        for batch in batches(question(nodes.settings, person, purpose, options) for person in people):
            decisions += (await check_batch(nodes, batch))[0]
    except Error as error:
        # The rest isn't asked: a dead cluster would cost a deadline for each batch.
        decisions += [Decision(error=error)] * (len(people) - len(decisions))
    return Decisions(decisions)


def _item(asked: CheckRequest, item: BatchCheckItem) -> Decision:
    return Decision(error=from_item(item.error)) if item.HasField("error") else _decision(asked, item.ok)


def _decision(asked: CheckRequest, answer: CheckResponse) -> Decision:
    if answer.decision not in (DECISION_ALLOW, DECISION_DENY):
        return Decision(error=invalid_answer("the answer holds no decision"))
    if answer.revision < asked.min_revision:
        return Decision(error=invalid_answer("the answer is older than min_revision"))
    return Decision(answer)
