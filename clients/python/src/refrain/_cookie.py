"""The cookie in which the browser script stores a visitor's opt-outs."""

import re
from collections.abc import Iterable, Mapping

CookieHeader = str | Iterable[str] | None

_PREFIX = "refrain_choices="
_BYTES_MAX = 4096
_ENTRY = re.compile(r"(\*|[a-z][a-z0-9_.]*)-([bgaxic])-[0-9]+(?:-[0-9]+)?")


def cookie_denies(cookie_header: CookieHeader, purpose: str, signed_in: bool = False) -> bool:
    """Returns whether the browser script's cookie denies the purpose. `False` is not an ALLOW.

    Pass the raw `Cookie` header, or a list if the request has several. A malformed cookie denies every purpose, so do
    not call this function for an essential one.
    """
    if isinstance(cookie_header, Mapping):
        raise TypeError('expected the raw Cookie header, not a mapping; use request.headers.get("cookie")')
    header = cookie_header if isinstance(cookie_header, str) else ";".join(cookie_header or ())
    # `http.cookies` can drop the cookies after a malformed one. Some proxies join repeated headers with commas.
    pairs = (pair.strip() for pair in re.split("[;,]", header))
    return any(_denies(pair.removeprefix(_PREFIX), purpose, signed_in) for pair in pairs if pair.startswith(_PREFIX))


def _denies(value: str, purpose: str, signed_in: bool) -> bool:
    if value.startswith('"') and value.endswith('"'):
        value = value[1:-1]
    if len(value) > _BYTES_MAX:
        return True
    version, *entries = value.split("~")
    if version != "1":
        return True
    opt_outs, opt_ins = set[str](), set[str]()
    for entry in entries:
        if not (match := _ENTRY.fullmatch(entry)):
            return True
        name, origin = match.groups()
        if origin == "i" or (origin == "c" and signed_in):
            opt_ins.add(name)
        elif origin != "c":
            opt_outs.add(name)
    covering = [opt_in for opt_in in opt_ins if _within(purpose, opt_in)]
    # An opt-in overrides an opt-out of the same purpose, or a broader one if it covers the purpose.
    return any(
        (_within(purpose, opt_out) or _within(opt_out, purpose))
        and not any(_within(opt_in, opt_out) for opt_in in covering)
        for opt_out in opt_outs - opt_ins
    )


def _within(inner: str, outer: str) -> bool:
    return outer in ("*", inner) or inner.startswith(f"{outer}.")
