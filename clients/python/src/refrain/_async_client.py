"""The client for asyncio."""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from typing import Self, Unpack

from . import _frames
from ._awaited import must_be_awaited
from ._background import open_async, run_async, to_its_end
from ._base import BaseClient
from ._changes import OptInOptions, OptOutOptions
from ._checks import CheckOptions, check_many, question
from ._decision import Decision, Decisions
from ._frames import Frame, Scrubbed
from ._identifier import Person
from ._permit import Permit
from ._watch import AsyncWatch, Inbox
from .v1.preference_pb2 import Evidence, SetOptInResponse, SetOptOutResponse


class AsyncClient(BaseClient):
    """As `Client`. It is bound to no event loop."""

    @must_be_awaited
    async def check(self, person: Person, purpose: str, **options: Unpack[CheckOptions]) -> Decision:
        """True only for an ALLOW. A call that fails gives a false decision with an `error`."""
        return await run_async(self._session.check(person, purpose, options))

    @must_be_awaited
    async def check_many(self, people: Iterable[Person], purpose: str, **options: Unpack[CheckOptions]) -> Decisions:
        """One decision for each of any number of people, in their order."""
        return await run_async(check_many(self._session.nodes, list(people), purpose, options))

    @must_be_awaited
    async def permit(self, person: Person, purpose: str, **options: Unpack[CheckOptions]) -> Permit:
        """Checks, and goes on checking until the permit is closed. Raises `Denied` or `Error` without an ALLOW."""
        asked = question(self._settings, person, purpose, options)
        return await open_async(self._session.renewal.permit(asked), Permit.close)

    async def opt_out(
        self, person: Person, purposes: str | Sequence[str], **options: Unpack[OptOutOptions]
    ) -> SetOptOutResponse:
        """Returns once every node denies, or raises `Error`."""
        with to_its_end(self._session.changes.opt_out(person, purposes, options)) as future:
            return await asyncio.shield(asyncio.wrap_future(future))

    async def opt_in(
        self,
        person: Person,
        purposes: str | Sequence[str],
        *,
        evidence: str | Evidence,
        **options: Unpack[OptInOptions],
    ) -> SetOptInResponse:
        """`evidence` says what the person saw and did. Raises `Error`."""
        return await run_async(self._session.changes.opt_in(person, purposes, evidence, options))

    async def watch(self, *, from_revision: int = 0, purposes: str | Sequence[str] = ()) -> AsyncWatch:
        """The namespace's events from a revision on; by default, all that come after this call has returned."""
        return AsyncWatch(await open_async(self._session.watch(from_revision, purposes), Inbox.close))

    async def scrub(
        self,
        frame: Frame,
        purpose: str,
        columns: Mapping[str, str],
        *,
        integers: bool = False,
        **options: Unpack[CheckOptions],
    ) -> Scrubbed[Frame]:
        """Divides a frame's rows, or raises `Error`. `columns` gives the type of identifier for each column's name."""
        people = await asyncio.to_thread(_frames.people, frame, columns, integers)
        return await asyncio.to_thread(_frames.divide, frame, await self.check_many(people, purpose, **options))

    async def close(self) -> None:
        """Ends the client's connections, watches and permits in this process."""
        await run_async(self._session.close())

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
