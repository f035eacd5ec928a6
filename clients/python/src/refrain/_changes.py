"""Calls that read or change a person's record. Retries reuse the request ID, so each change is applied at most once."""

import secrets
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import datetime
from typing import Any, TypedDict
from uuid import UUID

from ._error import Error, from_item
from ._identifier import Person, messages, original_positions
from ._nodes import Nodes
from .v1.preference_pb2 import (
    BatchWriteItem,
    BatchWriteRequest,
    BatchWriteResponse,
    BatchWriteResult,
    ErasePersonRequest,
    ErasePersonResponse,
    Evidence,
    GetPreferencesRequest,
    GetPreferencesResponse,
    LinkIdentifiersRequest,
    LinkIdentifiersResponse,
    ReportSignalRequest,
    ReportSignalResponse,
    SetOptInRequest,
    SetOptInResponse,
    SetOptOutRequest,
    SetOptOutResponse,
    SetPreferencesResponse,
)
from .v1.types_pb2 import SIGNAL_GPC, Signal

Written = SetPreferencesResponse | LinkIdentifiersResponse


class OptOutOptions(TypedDict, total=False):
    """Optional fields of `SetOptOutRequest`."""

    request_id: str
    signal: Signal
    region: str
    receipt: bool
    if_last_revision: int
    expressed_at: datetime


class OptInOptions(OptOutOptions, total=False):
    """Optional fields of `SetOptInRequest`."""

    valid_for_days: int
    consent_text: str
    confirm: bool


class PreferencesOptions(TypedDict, total=False):
    """Optional fields of `GetPreferencesRequest`."""

    linked: bool
    region: str
    min_revision: int


class EraseOptions(TypedDict, total=False):
    """Optional fields of `ErasePersonRequest`."""

    request_id: str
    linked: bool
    related_namespaces: bool
    several_accounts: bool
    preview: bool
    scope: str


def names(value: str | Sequence[str]) -> list[str]:
    return [value] if isinstance(value, str) else list(value)


@contextmanager
def _locating_recorded(person: Person) -> Iterator[None]:
    """Sets `recorded_identifiers` in the error of a partly recorded opt-out."""
    try:
        yield
    except Error as error:
        if sent := [int(one) for one in error.metadata.get("recorded_identifiers", "").split(",") if one.isdecimal()]:
            error.recorded_identifiers = original_positions(person, sent)
            if error.recorded_identifiers != sent:
                error.metadata["recorded_identifiers"] = positions = ",".join(map(str, error.recorded_identifiers))
                error.message += f"; counting repeated identifiers, the recorded positions are {positions}"
        raise


class Changes:
    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._newest_ms = 0

    def new_request_id(self) -> str:
        # Use a timestamp after every write seen so far. Otherwise, with a slow local clock, an opt-in right after an
        # opt-out would be rejected.
        now = max(time.time_ns() // 1_000_000, self._newest_ms + 1)
        return str(UUID(int=now << 80 | 7 << 76 | secrets.randbits(12) << 64 | 2 << 62 | secrets.randbits(62)))

    async def opt_out(self, person: Person, purposes: str | Sequence[str], options: OptOutOptions) -> SetOptOutResponse:
        request = SetOptOutRequest(**self._fields(person, purposes, options))
        with _locating_recorded(person):
            response, _ = await self._nodes.call("PreferenceService/SetOptOut", request, SetOptOutResponse)
        self._newest_ms = max(self._newest_ms, response.received_at.ToMilliseconds())
        return response

    async def opt_in(
        self, person: Person, purposes: str | Sequence[str], evidence: str | Evidence, options: OptInOptions
    ) -> SetOptInResponse:
        proof = Evidence(statement=evidence) if isinstance(evidence, str) else evidence
        request = SetOptInRequest(evidence=proof, **self._fields(person, purposes, options))
        response, _ = await self._nodes.call("PreferenceService/SetOptIn", request, SetOptInResponse)
        self._newest_ms = max(self._newest_ms, response.received_at.ToMilliseconds())
        return response

    async def preferences(self, person: Person, options: PreferencesOptions) -> GetPreferencesResponse:
        request = GetPreferencesRequest(identifiers=messages(person), **self._caller(), **options)
        response, _ = await self._nodes.call("PreferenceService/GetPreferences", request, GetPreferencesResponse)
        for preference in response.preferences:
            self._newest_ms = max(self._newest_ms, preference.received_at.ToMilliseconds())
        return response

    async def report_signal(self, person: Person, request_id: str) -> ReportSignalResponse:
        request = ReportSignalRequest(
            request_id=request_id or self.new_request_id(),
            identifiers=messages(person),
            signal=SIGNAL_GPC,
            **self._caller(),
        )
        with _locating_recorded(person):
            response, _ = await self._nodes.call("PreferenceService/ReportSignal", request, ReportSignalResponse)
        self._newest_ms = max(self._newest_ms, response.received_at.ToMilliseconds())
        return response

    async def link_identifiers(self, person: Person, request_id: str, region: str) -> LinkIdentifiersResponse:
        request = LinkIdentifiersRequest(
            request_id=request_id or self.new_request_id(),
            namespace=self._nodes.settings.namespace,
            identifiers=messages(person),
            region=region,
        )
        return (await self._nodes.call("PreferenceService/LinkIdentifiers", request, LinkIdentifiersResponse))[0]

    async def batch_write(self, items: Sequence[BatchWriteItem]) -> list[Written | Error]:
        if not items:
            return []
        for item in items:
            item.request_id = item.request_id or self.new_request_id()
        request = BatchWriteRequest(namespace=self._nodes.settings.namespace, items=items)
        for item in request.items:
            if item.HasField("change"):
                item.change.service = item.change.service or self._nodes.settings.service
                item.change.schema_version = item.change.schema_version or self._nodes.settings.schema_version
        method, is_retry = "PreferenceService/BatchWrite", False
        try:
            response, _ = await self._nodes.call(method, request, BatchWriteResponse, idempotent=False)
        except Error as first:
            if not (first.temporary and first.outcome == "unknown"):
                raise
            # After such an attempt, no item is certain to have had no effect.
            is_retry = True
            try:
                response, _ = await self._nodes.call(method, request, BatchWriteResponse)
            except Error as last:
                last.outcome = "unknown"
                raise
        if len(response.results) != len(request.items):
            raise Error("ANSWER_INVALID", "an item has no result", "INTERNAL", "unknown")
        return [
            self._written(result, item.request_id, is_retry=is_retry)
            for result, item in zip(response.results, request.items, strict=True)
        ]

    def _written(self, result: BatchWriteResult, request_id: str, *, is_retry: bool) -> Written | Error:
        if result.HasField("change"):
            self._newest_ms = max(self._newest_ms, result.change.received_at.ToMilliseconds())
            return result.change
        if result.HasField("link"):
            return result.link
        error = from_item(result.error)
        error.outcome = result.error.outcome or "unknown"
        if is_retry and error.outcome == "not_applied":
            error.outcome = "unknown"
        error.request_id = request_id
        error.retry_after = result.error.retry_after_ms / 1000
        error.recorded_identifiers = list(result.error.recorded_identifiers) or None
        if result.error.opted_out:
            error.metadata["opted_out"] = ",".join(result.error.opted_out)
            error.metadata.update(event_id=result.error.event_id, revision=str(result.error.revision))
        return error

    async def erase_person(self, person: Person, options: EraseOptions) -> ErasePersonResponse:
        request = ErasePersonRequest(namespace=self._nodes.settings.namespace, identifiers=messages(person), **options)
        # A preview is a read. Without a request ID, its errors have the outcome `not_applied`.
        request.request_id = "" if request.preview else request.request_id or self.new_request_id()
        return (await self._nodes.call("PreferenceService/ErasePerson", request, ErasePersonResponse))[0]

    def _caller(self) -> dict[str, Any]:
        settings = self._nodes.settings
        return {"namespace": settings.namespace, "service": settings.service, "schema_version": settings.schema_version}

    def _fields(self, person: Person, purposes: str | Sequence[str], options: OptOutOptions) -> dict[str, Any]:
        expressed_at = options.get("expressed_at")
        return {
            **self._caller(),
            **options,
            "request_id": options.get("request_id") or self.new_request_id(),
            "identifiers": messages(person),
            "purposes": names(purposes),
            # Protobuf treats a naive datetime as UTC, which could date an opt-in after a later opt-out.
            "expressed_at": expressed_at and expressed_at.astimezone(),
        }
