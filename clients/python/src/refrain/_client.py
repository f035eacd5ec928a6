"""The client whose calls block."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Self, Unpack

from . import _frames
from ._background import run, to_its_end
from ._base import BaseClient
from ._changes import OptInOptions, OptOutOptions
from ._checks import CheckOptions, check_many, question
from ._decision import Decision, Decisions
from ._frames import Frame, Scrubbed
from ._identifier import Person
from ._permit import Permit
from ._watch import Watch
from .v1.preference_pb2 import Evidence, SetOptInResponse, SetOptOutResponse


class Client(BaseClient):
    """Make one for a program. Threads and forked children may share it."""

    def check(self, person: Person, purpose: str, **options: Unpack[CheckOptions]) -> Decision:
        """True only for an ALLOW. A call that fails gives a false decision with an `error`."""
        return run(self._session.check(person, purpose, options))

    def check_many(self, people: Iterable[Person], purpose: str, **options: Unpack[CheckOptions]) -> Decisions:
        """One decision for each of any number of people, in their order."""
        return run(check_many(self._session.nodes, list(people), purpose, options))

    def permit(self, person: Person, purpose: str, **options: Unpack[CheckOptions]) -> Permit:
        """Checks, and goes on checking until the permit is closed. Raises `Denied` or `Error` without an ALLOW."""
        return run(self._session.renewal.permit(question(self._settings, person, purpose, options)))

    def opt_out(
        self, person: Person, purposes: str | Sequence[str], **options: Unpack[OptOutOptions]
    ) -> SetOptOutResponse:
        """Returns once every node denies, or raises `Error`."""
        with to_its_end(self._session.changes.opt_out(person, purposes, options)) as future:
            return future.result()

    def opt_in(
        self,
        person: Person,
        purposes: str | Sequence[str],
        *,
        evidence: str | Evidence,
        **options: Unpack[OptInOptions],
    ) -> SetOptInResponse:
        """`evidence` says what the person saw and did. Raises `Error`."""
        return run(self._session.changes.opt_in(person, purposes, evidence, options))

    def watch(self, *, from_revision: int = 0, purposes: str | Sequence[str] = ()) -> Watch:
        """The namespace's events from a revision on; by default, all that come after this call has returned."""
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
        """Divides a frame's rows, or raises `Error`. `columns` gives the type of identifier for each column's name."""
        people = _frames.people(frame, columns, integers)
        return _frames.divide(frame, self.check_many(people, purpose, **options))

    def close(self) -> None:
        """Ends the client's connections, watches and permits in this process."""
        run(self._session.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
