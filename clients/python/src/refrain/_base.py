"""Code shared by the blocking and asyncio clients."""

import os
from collections.abc import Sequence
from pathlib import Path

from ._changes import Changes, names
from ._checks import CheckOptions, check, check_many, check_request
from ._combiner import Combiner
from ._decision import Decision, Decisions
from ._failure_log import FailureLog
from ._feed import Feed
from ._guard import Guarding
from ._identifier import Person
from ._nodes import Nodes
from ._renewal import Renewal
from ._settings import Settings, endpoint
from ._watch import Inbox


class Session:
    """A client's per-process state."""

    def __init__(self, settings: Settings) -> None:
        self.nodes = Nodes(settings)
        self.changes = Changes(self.nodes)
        self.renewal = Renewal(self.nodes)
        self._combiner = Combiner(self.nodes)
        self._failures = FailureLog()
        self._watches: set[Inbox] = set()

    async def check(self, person: Person, purpose: str, options: CheckOptions) -> Decision:
        request = check_request(self.nodes.settings, person, purpose, options)
        if self.nodes.settings.combine_checks:
            decision = await self._combiner.check(request)
        else:
            decision, _ = await check(self.nodes, request)
        self._failures.record(purpose, [decision])
        return decision

    async def check_many(self, people: list[Person], purpose: str, options: CheckOptions) -> Decisions:
        decisions = await check_many(self.nodes, people, purpose, options)
        self._failures.record(purpose, decisions)
        return decisions

    async def watch(self, from_revision: int, purposes: str | Sequence[str]) -> Inbox:
        inbox = Inbox(Feed(self.nodes, from_revision, names(purposes)))
        self._watches.add(inbox)
        inbox.task.add_done_callback(lambda _: self._watches.discard(inbox))
        await inbox.open()
        return inbox

    async def close(self) -> None:
        self.nodes.close()
        self.renewal.close()
        for inbox in self._watches:
            inbox.close()


class BaseClient(Guarding):
    def __init__(
        self,
        endpoints: str | Sequence[str],
        *,
        service: str = "",
        namespace: str = "",
        schema_version: int = 0,
        deadline: float = 5,
        permit_life: float = 3,
        token: str | None = None,
        token_file: str | Path | None = None,
        ca_file: str | Path | None = None,
        cert_file: str | Path | None = None,
        combine_checks: bool = False,
    ) -> None:
        """Creates a client, which connects on its first call.

        `endpoints` is a list or a comma-separated string. Durations are in seconds. With `combine_checks`, concurrent
        `check` calls are sent in batches.
        """
        addresses = endpoints.split(",") if isinstance(endpoints, str) else endpoints
        self._settings = Settings(
            endpoints=[endpoint(address, ca_file, cert_file) for address in addresses],
            service=service,
            namespace=namespace,
            schema_version=schema_version,
            deadline=deadline,
            permit_life=permit_life,
            token=token,
            token_file=token_file,
            combine_checks=combine_checks,
        )
        self._sessions: dict[int, Session] = {}

    @property
    def _session(self) -> Session:
        # A forked child gets a new session and does not touch its parent's connections.
        pid = os.getpid()
        return self._sessions.get(pid) or self._sessions.setdefault(pid, Session(self._settings))

    def new_request_id(self) -> str:
        """Returns a new UUIDv7 request ID.

        Generate the ID at the moment the person makes their choice. The ID contains a timestamp, and an opt-in revokes
        only the opt-outs that were recorded before that timestamp.
        """
        return self._session.changes.new_request_id()
