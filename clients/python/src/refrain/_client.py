"""The blocking client."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Self, Unpack

from . import _frames
from ._background import run, run_to_completion
from ._base import BaseClient
from ._changes import OptInOptions, OptOutOptions
from ._checks import CheckOptions, check_many, check_request
from ._decision import Decision, Decisions
from ._frames import Frame, Scrubbed
from ._identifier import Person
from ._permit import Permit
from ._reports import Processing, report_processing
from ._watch import Watch
from .v1.monitor_pb2 import ReportProcessingResponse
from .v1.preference_pb2 import CreatePageLinkResponse, Evidence, SetOptInResponse, SetOptOutResponse


class Client(BaseClient):
    """A blocking client. Create one per application and share it across threads and forked processes."""

    def check(self, person: Person, purpose: str, **options: Unpack[CheckOptions]) -> Decision:
        """Checks whether the person's data may be used for the purpose.

        The decision is truthy only for ALLOW. If the call fails, the decision is falsy and its `error` is set.
        """
        return run(self._session.check(person, purpose, options))

    def check_many(self, people: Iterable[Person], purpose: str, **options: Unpack[CheckOptions]) -> Decisions:
        """Returns one decision per person, in input order. Large inputs are split into batches."""
        return run(check_many(self._session.nodes, list(people), purpose, options))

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

    def site_link(self, person: Person, *, minutes: int = 0) -> CreatePageLinkResponse:
        """Creates a link that identifies a signed-in person to the browser script. Raises `Error` on failure.

        `minutes` is the link's lifetime, up to 1,440. If it is 0, the lifetime is 30 minutes.
        """
        return run(self._session.site_link(person, minutes))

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

        `columns` maps column names to identifier types. Raises `Error` on failure.
        """
        people = _frames.people(frame, columns, integers)
        return _frames.divide(frame, self.check_many(people, purpose, **options))

    def close(self) -> None:
        """Closes the client's connections, watches and permits in this process."""
        run(self._session.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
