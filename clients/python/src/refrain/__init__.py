"""Python client for Refrain. Check a person's preferences before you process their data."""

from ._async_client import AsyncClient
from ._client import Client
from ._cookie import cookie_denies
from ._decision import Decision, Decisions, Denied
from ._error import Error
from ._frames import Scrubbed
from ._guard import AsyncChecker, Checker, PermitSource, requires
from ._identifier import Identifier, Person, account, device, email, phone
from ._identifier import messages as identifier_messages
from ._permit import Permit
from ._reports import Processing
from ._watch import AsyncWatch, Watch
from .v1.types_pb2 import IdentifierWarning

__all__ = [
    "AsyncChecker",
    "AsyncClient",
    "AsyncWatch",
    "Checker",
    "Client",
    "Decision",
    "Decisions",
    "Denied",
    "Error",
    "Identifier",
    "IdentifierWarning",
    "Permit",
    "PermitSource",
    "Person",
    "Processing",
    "Scrubbed",
    "Watch",
    "account",
    "cookie_denies",
    "device",
    "email",
    "identifier_messages",
    "phone",
    "requires",
]
