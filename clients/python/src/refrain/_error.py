"""The client's error type, and conversions from gRPC and transport errors."""

import ssl

from google.protobuf.message import DecodeError
from google.rpc.error_details_pb2 import ErrorInfo, RetryInfo
from grpclib.const import Status
from grpclib.exceptions import GRPCError, ProtocolError, StreamTerminatedError
from h2.exceptions import H2Error

from .v1.decision_pb2 import ItemError
from .v1.preference_pb2 import BatchWriteError

# grpclib raises `AssertionError` for a truncated message.
TRANSPORT_ERRORS = (GRPCError, StreamTerminatedError, ProtocolError, H2Error, OSError, DecodeError, AssertionError)
_TEMPORARY = {"UNAVAILABLE", "DEADLINE_EXCEEDED", "CANCELLED", "ABORTED", "RESOURCE_EXHAUSTED"}


class Error(Exception):
    """Raised when a call fails or is rejected."""

    def __init__(self, reason: str, message: str, code: str = "INVALID_ARGUMENT", outcome: str = "not_applied") -> None:
        # Pass every argument to the base class, because job queues rebuild exceptions from `args`.
        super().__init__(reason, message, code, outcome)
        self.reason = reason
        """A stable reason code, such as PURPOSE_UNKNOWN."""
        self.message = message
        self.code = code
        """The name of the gRPC status."""
        self.outcome = outcome
        """The effect of the failed call: `not_applied`, `opt_outs_taken` (its opt-outs were recorded) or `unknown`.

        If the outcome is `unknown`, retry with the same `request_id`.
        """
        self.request_id = ""
        self.temporary = code in _TEMPORARY
        """Whether the same call may succeed later."""
        self.retry_after = 0.0
        self.metadata: dict[str, str] = {}
        self.recorded_identifiers: list[int] | None = None
        """If an opt-out or signal was recorded for only some identifiers, their positions, counted from 1."""

    @property
    def bad_identifier(self) -> bool:
        """Whether the error was caused by the person's identifiers rather than by the cluster or the settings."""
        if self.reason == "IDENTIFIER_TYPE_UNDECLARED":
            return False
        return "IDENTIFIER" in self.reason or self.reason == "TOKEN_INCOMPLETE"

    def __str__(self) -> str:
        return f"{self.message} ({self.reason})"


def closed() -> Error:
    return Error("CLOSED", "the object is closed or was inherited across a fork", "FAILED_PRECONDITION")


def invalid_response(message: str) -> Error:
    return Error("ANSWER_INVALID", message, "INTERNAL")


def _explain(message: str) -> str:
    """Rewords the server's error for an empty identifier, which the client sends in place of an invalid value."""
    return message.replace(
        "one of `value`, `sha256` or `token` is required",
        "expected a str, int or UUID of at most 512 bytes, not a float or None",
    )


def from_item(item: ItemError | BatchWriteError) -> Error:
    code = next((status.name for status in Status if status.value == item.code), "UNKNOWN")
    return Error(item.reason, _explain(item.message), code)


def connect_failure(cause: OSError, *, uses_tls: bool) -> str:
    """Describes a failure to connect, with a hint if the server may not use TLS."""
    if isinstance(cause, ssl.SSLError) and getattr(cause, "reason", "") in (
        "WRONG_VERSION_NUMBER",
        "RECORD_LAYER_FAILURE",
    ):
        return "the server does not use TLS: use http://, or configure a certificate on the node"
    if uses_tls and isinstance(cause, ConnectionResetError | ssl.SSLEOFError):
        return (
            "the server closed the connection during the TLS handshake; it may be shutting down, "
            "or it may not use TLS (use http://)"
        )
    return str(cause) or "timed out"


def from_transport(cause: Exception, *, needs_tls: bool = False) -> Error:
    if isinstance(cause, TimeoutError):
        return Error("CLIENT_DEADLINE", "timed out waiting for a response", "DEADLINE_EXCEEDED", "unknown")
    if needs_tls and not isinstance(cause, GRPCError):
        return Error("CONNECTION_BROKEN", "this port requires TLS: use https://", "UNAVAILABLE", "unknown")
    if not isinstance(cause, GRPCError):
        return Error("CONNECTION_BROKEN", f"connection lost: {type(cause).__name__}", "UNAVAILABLE", "unknown")
    code = cause.status.name
    details = {type(detail): detail for detail in cause.details or ()}
    if (info := details.get(ErrorInfo)) is None:
        # Omit the original message, because a proxy may echo the request in it.
        error = Error(code, "the response did not come from a Refrain client port", code, "unknown")
        error.temporary |= code in ("UNKNOWN", "INTERNAL")
        return error
    error = Error(info.reason, _explain(cause.message or code), code, info.metadata.get("outcome", "unknown"))
    error.metadata = dict(info.metadata)
    if RetryInfo in details:
        error.retry_after = details[RetryInfo].retry_delay.ToMilliseconds() / 1000
    return error
