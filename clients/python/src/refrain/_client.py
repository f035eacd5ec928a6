"""The blocking client."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Self, Unpack

from . import _frames
from ._background import run, run_to_completion
from ._base import BaseClient
from ._changes import EraseOptions, OptInOptions, OptOutOptions, PreferencesOptions, Written, names
from ._checks import CheckOptions, check_request
from ._decision import Decision, Decisions
from ._error import Error
from ._frames import Frame, Scrubbed
from ._guard import session_check
from ._identifier import Person
from ._links import page_link, unsubscribe_link
from ._permit import Permit
from ._reports import Processing, report_processing
from ._watch import Watch
from .v1.monitor_pb2 import ReportProcessingResponse
from .v1.preference_pb2 import (
    BatchWriteItem,
    CreateLinkResponse,
    CreatePageLinkResponse,
    ErasePersonResponse,
    Evidence,
    GetPreferencesResponse,
    LinkIdentifiersResponse,
    ReportSignalResponse,
    SetOptInResponse,
    SetOptOutResponse,
)


class Client(BaseClient):
    """A blocking client. Create one per application and share it across threads and forked processes."""

    @session_check
    def check(self, person: Person, purpose: str, **options: Unpack[CheckOptions]) -> Decision:
        """Checks whether the person's data may be used for the purpose.

        The decision is truthy only for ALLOW. If the call fails, the decision is falsy, its `error` is set and a
        warning is logged.
        """
        return run(self._session.check(person, purpose, options))

    def check_many(self, people: Iterable[Person], purpose: str, **options: Unpack[CheckOptions]) -> Decisions:
        """Returns one decision per person, in input order. Large inputs are split into batches."""
        return run(self._session.check_many(list(people), purpose, options))

    def permit(self, person: Person, purpose: str, **options: Unpack[CheckOptions]) -> Permit:
        """Returns a permit for long-running work. The client repeats the check in the background until the permit ends.

        Raises `Denied` if the first check returns DENY, or `Error` if the check fails.
        """
        return run(self._session.renewal.permit(check_request(self._settings, person, purpose, options)))

    def opt_out(
        self, person: Person, purposes: str | Sequence[str], **options: Unpack[OptOutOptions]
    ) -> SetOptOutResponse:
        """Records an opt-out and returns once it is in effect on every node. Raises `Error` on failure."""
        with run_to_completion(self._session.changes.opt_out(person, purposes, options)) as future:
            return future.result()

    def opt_in(
        self,
        person: Person,
        purposes: str | Sequence[str],
        *,
        evidence: str | Evidence,
        **options: Unpack[OptInOptions],
    ) -> SetOptInResponse:
        """Records an opt-in. `evidence` describes how the person gave consent. Raises `Error` on failure."""
        return run(self._session.changes.opt_in(person, purposes, evidence, options))

    def preferences(self, person: Person, **options: Unpack[PreferencesOptions]) -> GetPreferencesResponse:
        """Returns the person's preferences for display. Use `check` for decisions. Raises `Error` on failure."""
        return run(self._session.changes.preferences(person, options))

    def report_signal(self, person: Person, *, request_id: str = "") -> ReportSignalResponse:
        """Records a Global Privacy Control signal (`Sec-GPC: 1`). Raises `Error` on failure."""
        with run_to_completion(self._session.changes.report_signal(person, request_id)) as future:
            return future.result()

    def link_identifiers(
        self, identifiers: Person, *, request_id: str = "", region: str = ""
    ) -> LinkIdentifiersResponse:
        """Links 2 to 16 identifiers of one person, so that they share their opt-outs. Raises `Error` on failure.

        `region`, such as `DE`, is stored for each identifier. With a region, one identifier is enough.
        """
        with run_to_completion(self._session.changes.link_identifiers(identifiers, request_id, region)) as future:
            return future.result()

    def batch_write(self, items: Iterable[BatchWriteItem]) -> list[Written | Error]:
        """Records up to 1,000 independent changes and links. Raises `Error` if the call fails.

        Returns each item's response or `Error`, in order. Items that share an identifier are applied in order. Each
        item without a `request_id` gets one, so that you can safely send the same item again after a `temporary` error.
        Use a new item for each new choice, and after BATCH_DUPLICATE for an opt-in that reverses an earlier item.
        """
        with run_to_completion(self._session.changes.batch_write(list(items))) as future:
            return future.result()

    def erase_person(self, person: Person, **options: Unpack[EraseOptions]) -> ErasePersonResponse:
        """Erases the person irreversibly, leaving an opt-out of all purposes. Raises `Error` on failure.

        `preview=True` only describes the erasure. Save the response's `confirmation`, which Refrain does not store.
        """
        return run(self._session.changes.erase_person(person, options))

    def unsubscribe_link(self, person: Person, purposes: str | Sequence[str]) -> CreateLinkResponse:
        """Creates a one-click unsubscribe link (RFC 8058) that never expires. Raises `Error` on failure."""
        return run(unsubscribe_link(self._session.nodes, person, names(purposes)))

    def page_link(self, person: Person, *, minutes: int = 0, region: str = "") -> CreatePageLinkResponse:
        """Creates a preference center link, whose holder can act as the person. Raises `Error` on failure.

        `minutes` is the link's lifetime, up to 1,440. If it is 0, the lifetime is 30 minutes. `region` is the person's
        region, as in a check.
        """
        return run(page_link(self._session.nodes, person, minutes, region, for_site=False))

    def site_link(self, person: Person, *, minutes: int = 0, region: str = "") -> CreatePageLinkResponse:
        """Creates a link that identifies a signed-in person to the browser script. Raises `Error` on failure.

        `minutes` is the link's lifetime, up to 1,440. If it is 0, the lifetime is 30 minutes. `region` is the person's
        region, as in a check.
        """
        return run(page_link(self._session.nodes, person, minutes, region, for_site=True))

    def report_processing(self, uses: Iterable[Processing]) -> ReportProcessingResponse:
        """Reports up to 1,000 uses of data, and returns their violations. Requires the `service` setting.

        The call is not retried after a lost response, because the reports could be counted twice.
        """
        return run(report_processing(self._session.nodes, list(uses)))

    def watch(self, *, from_revision: int = 0, purposes: str | Sequence[str] = ()) -> Watch:
        """Streams the namespace's events, starting at `from_revision`.

        By default, the stream includes every event that occurs after this call returns.
        """
        return Watch(run(self._session.watch(from_revision, purposes)))

    def scrub(
        self,
        frame: Frame,
        purpose: str,
        columns: Mapping[str, str],
        *,
        integers: bool = False,
        **options: Unpack[CheckOptions],
    ) -> Scrubbed[Frame]:
        """Splits a DataFrame into allowed rows, denied rows and rows with missing or invalid identifiers.

        `columns` maps column names to identifier types or to `ignore`. Raises `Error` on failure.
        """
        people = _frames.people(frame, columns, integers)
        decisions = self.check_many(people, purpose, **options)
        return _frames.divide(frame, columns, decisions, self._session.nodes.warnings)

    def close(self) -> None:
        """Closes the client's connections, watches and permits in this process."""
        run(self._session.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
