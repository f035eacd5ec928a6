"""What both clients have in common."""

import inspect
import os
from collections.abc import Callable, Sequence
from functools import wraps
from pathlib import Path
from typing import Any, TypeVar, Unpack, cast

from ._background import run, run_async
from ._changes import Changes, names
from ._checks import CheckOptions, check, question
from ._decision import Decision
from ._feed import Feed
from ._identifier import Person
from ._nodes import Nodes
from ._renewal import Renewal
from ._settings import Settings, endpoint
from ._watch import Inbox

F = TypeVar("F", bound=Callable[..., Any])


class Session:
    """What a client has in one process."""

    def __init__(self, settings: Settings) -> None:
        self.nodes = Nodes(settings)
        self.changes = Changes(self.nodes)
        self.renewal = Renewal(self.nodes)
        self._watches: set[Inbox] = set()

    async def check(self, person: Person, purpose: str, options: CheckOptions) -> Decision:
        return (await check(self.nodes, question(self.nodes.settings, person, purpose, options)))[0]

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


class BaseClient:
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
    ) -> None:
        """`endpoints` is a list, or a text with commas. Times are in seconds. The first call connects."""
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
        )
        self._sessions: dict[int, Session] = {}

    @property
    def _session(self) -> Session:
        # A forked child begins anew, and leaves its parent's connections alone.
        pid = os.getpid()
        return self._sessions.get(pid) or self._sessions.setdefault(pid, Session(self._settings))

    def new_request_id(self) -> str:
        """A UUIDv7. Make it when the person clicks: an opt-in lifts no opt-out that is later than its id."""
        return self._session.changes.new_request_id()

    def requires(
        self, purpose: str, person: Callable[..., Person], **options: Unpack[CheckOptions]
    ) -> Callable[[F], F]:
        """Lets a plain or async function run only after an ALLOW; else its call raises `Denied` or `Error`.

        `person` gets the function's arguments.
        """

        def decorate(function: F) -> F:
            if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
                raise TypeError("a generator runs long after its check: use a permit inside it")

            def guarded(*args: Any, **kwargs: Any) -> Any:
                run(self._session.check(person(*args, **kwargs), purpose, options)).require()
                return function(*args, **kwargs)

            async def guarded_async(*args: Any, **kwargs: Any) -> Any:
                (await run_async(self._session.check(person(*args, **kwargs), purpose, options))).require()
                return await function(*args, **kwargs)

            return cast(F, wraps(function)(guarded_async if inspect.iscoroutinefunction(function) else guarded))

        return decorate
