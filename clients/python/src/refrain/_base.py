"""Code shared by the blocking and asyncio clients."""

import inspect
import os
from collections.abc import Callable, Sequence
from functools import wraps
from pathlib import Path
from typing import Any, TypeVar, Unpack, cast

from ._background import run, run_async
from ._changes import Changes, names
from ._checks import CheckOptions, check, check_request
from ._cookie import CookieHeader, cookie_denies
from ._decision import Decision, Denied
from ._feed import Feed
from ._identifier import Person, messages
from ._nodes import Nodes
from ._renewal import Renewal
from ._settings import Settings, endpoint
from ._watch import Inbox
from .v1.preference_pb2 import CreatePageLinkRequest, CreatePageLinkResponse

F = TypeVar("F", bound=Callable[..., Any])


class Session:
    """A client's per-process state."""

    def __init__(self, settings: Settings) -> None:
        self.nodes = Nodes(settings)
        self.changes = Changes(self.nodes)
        self.renewal = Renewal(self.nodes)
        self._watches: set[Inbox] = set()

    async def check(self, person: Person, purpose: str, options: CheckOptions) -> Decision:
        return (await check(self.nodes, check_request(self.nodes.settings, person, purpose, options)))[0]

    async def site_link(self, person: Person, minutes: int) -> CreatePageLinkResponse:
        request = CreatePageLinkRequest(
            namespace=self.nodes.settings.namespace, identifiers=messages(person), minutes=minutes, for_site=True
        )
        return (await self.nodes.call("PreferenceService/CreatePageLink", request, CreatePageLinkResponse))[0]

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
        """Creates a client, which connects on its first call.

        `endpoints` is a list or a comma-separated string. Durations are in seconds.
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

    def requires(
        self,
        purpose: str,
        person: Callable[..., Person],
        *,
        cookie: Callable[..., CookieHeader] | None = None,
        **options: Unpack[CheckOptions],
    ) -> Callable[[F], F]:
        """Decorates a sync or async function so that it runs only if the check returns ALLOW.

        The decorated function raises `Denied` on DENY, or `Error` if the check fails. The `person` callback receives
        the function's arguments and returns the identifiers to check.

        The `cookie` callback receives the same arguments and returns the request's `Cookie` header. Unless the purpose
        is essential, an opt-out in the browser script's cookie then raises `Denied` with the reason BROWSER_OPT_OUT.
        """

        def enforce(decision: Decision, args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
            decision.require()
            if cookie is None or decision.reason == "ESSENTIAL":
                return
            if cookie_denies(cookie(*args, **kwargs), purpose, signed_in=True):
                raise Denied("BROWSER_OPT_OUT")

        def decorate(function: F) -> F:
            if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
                raise TypeError("cannot guard a generator, which keeps running after the check; use a permit inside it")

            def guarded(*args: Any, **kwargs: Any) -> Any:
                enforce(run(self._session.check(person(*args, **kwargs), purpose, options)), args, kwargs)
                return function(*args, **kwargs)

            async def guarded_async(*args: Any, **kwargs: Any) -> Any:
                enforce(await run_async(self._session.check(person(*args, **kwargs), purpose, options)), args, kwargs)
                return await function(*args, **kwargs)

            return cast(F, wraps(function)(guarded_async if inspect.iscoroutinefunction(function) else guarded))

        return decorate
