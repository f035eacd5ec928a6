"""Client settings, validated on construction."""

import re
import ssl
from dataclasses import dataclass, field
from pathlib import Path

from ._error import Error

_ADDRESS = re.compile(r"(?:(https?)://)?([\w-]{1,63}(?:\.[\w-]{1,63})*\.?|\[[0-9a-fA-F:.]+\]):(\d{1,5})/?", re.ASCII)


def invalid(message: str) -> Error:
    return Error("SETTING_INVALID", message)


@dataclass(frozen=True)
class Endpoint:
    host: str
    port: int
    tls: ssl.SSLContext | None


def endpoint(address: str, ca_file: str | Path | None, cert_file: str | Path | None) -> Endpoint:
    parts = _ADDRESS.fullmatch(address.strip())
    if parts is None or not 0 < int(parts[3]) < 65536:
        raise invalid("an endpoint must have the form https://host:port, http://host:port or host:port")
    tls = None
    if parts[1] == "https":
        try:
            tls = ssl.create_default_context(cafile=ca_file)
            if cert_file is not None:
                tls.load_cert_chain(cert_file)
        except OSError as cause:
            raise invalid(f"cannot use ca_file or cert_file: {cause}") from cause
        tls.set_alpn_protocols(["h2"])
    elif ca_file is not None or cert_file is not None:
        raise invalid("with ca_file or cert_file, every endpoint must begin with https://")
    return Endpoint(parts[2].strip("[]"), int(parts[3]), tls)


@dataclass(frozen=True, kw_only=True)
class Settings:
    endpoints: list[Endpoint]
    service: str
    namespace: str
    schema_version: int
    deadline: float
    permit_life: float
    token: str | None = field(repr=False)
    token_file: str | Path | None
    combine_checks: bool

    def __post_init__(self) -> None:
        if not self.endpoints:
            raise invalid("at least one endpoint is required")
        if not (0 < self.deadline <= 3600 and 2 <= self.permit_life <= 3600):
            raise invalid("deadline must be above 0, permit_life at least 2, and both at most 3,600 seconds")
        if self.token is not None and self.token_file is not None:
            raise invalid("token and token_file are mutually exclusive")
        self.headers()

    @property
    def attempt_timeout(self) -> float:
        """The timeout for one attempt, short enough to leave time to try other nodes if a node hangs."""
        return self.deadline / min(len(self.endpoints), 3)

    @property
    def retry_margin(self) -> float:
        """The period before the deadline in which no retry starts."""
        return min(0.25, self.deadline / 4)

    def headers(self) -> dict[str, str]:
        token = self.token
        if self.token_file is not None:
            # Read the file on every call, because the token may be rotated at runtime.
            try:
                token = Path(self.token_file).read_text("latin-1")
            except OSError as cause:
                raise invalid(f"cannot read token_file: {cause.strerror}") from None
        if token is None:
            return {}
        if not re.fullmatch("[!-~]+", token.strip()):
            raise invalid("the token must be printable ASCII without spaces")
        return {"authorization": f"Bearer {token.strip()}"}
