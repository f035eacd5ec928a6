"""Why a call failed, and whether anything may have been done."""

from google.protobuf.message import DecodeError
from google.rpc.error_details_pb2 import ErrorInfo, RetryInfo
from grpclib.const import Status
from grpclib.exceptions import GRPCError, ProtocolError, StreamTerminatedError
from h2.exceptions import H2Error

from .v1.decision_pb2 import ItemError

# grpclib reports a message that was cut short by an assertion.
TRANSPORT_ERRORS = (GRPCError, StreamTerminatedError, ProtocolError, H2Error, OSError, DecodeError, AssertionError)
_TEMPORARY = {"UNAVAILABLE", "DEADLINE_EXCEEDED", "CANCELLED", "ABORTED", "RESOURCE_EXHAUSTED"}


class Error(Exception):
    """A call that got no answer, or was refused."""

    def __init__(self, reason: str, message: str, code: str = "INVALID_ARGUMENT", outcome: str = "not_applied") -> None:
        # All arguments are passed on, because job queues rebuild an exception from them.
        super().__init__(reason, message, code, outcome)
        self.reason = reason
        """Stable, such as PURPOSE_UNKNOWN."""
        self.message = message
        self.code = code
        """The name of the gRPC status."""
        self.outcome = outcome
        """`not_applied`, `opt_outs_taken`, or `unknown`: then send the change again with `request_id`."""
        self.request_id = ""
        self.temporary = code in _TEMPORARY
        """Whether the same call may succeed later."""
        self.retry_after = 0.0
        self.metadata: dict[str, str] = {}

    @property
    def bad_identifier(self) -> bool:
        """Whether the fault lies in how the person was named, and not in the cluster or the settings."""
        return "IDENTIFIER" in self.reason or self.reason == "TOKEN_INCOMPLETE"

    def __str__(self) -> str:
        return f"{self.message} ({self.reason})"


def closed() -> Error:
    return Error("CLOSED", "it was closed, or belongs to the process before a fork", "FAILED_PRECONDITION")


def invalid_answer(message: str) -> Error:
    return Error("ANSWER_INVALID", message, "INTERNAL")


def from_item(item: ItemError) -> Error:
    code = next((status.name for status in Status if status.value == item.code), "UNKNOWN")
    return Error(item.reason, item.message, code)


def from_transport(cause: Exception) -> Error:
    if isinstance(cause, TimeoutError):
        return Error("CLIENT_DEADLINE", "no answer in time", "DEADLINE_EXCEEDED", "unknown")
    if not isinstance(cause, GRPCError):
        return Error("CONNECTION_BROKEN", f"the connection broke: {type(cause).__name__}", "UNAVAILABLE", "unknown")
    code = cause.status.name
    details = {type(detail): detail for detail in cause.details or ()}
    if (info := details.get(ErrorInfo)) is None:
        # Its text is left out, since a proxy may quote the request.
        error = Error(code, "something that is no node's port for clients has answered", code, "unknown")
        error.temporary |= code in ("UNKNOWN", "INTERNAL")
        return error
    error = Error(info.reason, cause.message or code, code, info.metadata.get("outcome", "unknown"))
    error.metadata = dict(info.metadata)
    if RetryInfo in details:
        error.retry_after = details[RetryInfo].retry_delay.ToMilliseconds() / 1000
    return error
