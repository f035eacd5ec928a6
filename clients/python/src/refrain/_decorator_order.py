"""Detects a guard above a decorator that registers the function with a framework.

The framework would call the unguarded function. Most such decorators return the function unchanged, so the mistake is
found in the caller's source code, by their conventional names.
"""

import linecache
import re
import sys
from itertools import islice, takewhile
from traceback import walk_stack

_DEFINITION = re.compile(r"\s*(async|def|class)\s")
_REGISTRATION = re.compile(
    r"""\s*(@(
        [\w.]+ (?<!mock) (?<!\.mapping)  # `mock.patch` and Django REST framework's `mapping.post` keep no function.
        \.( (\w+_)?(route|task) | get | post | put | patch | delete | head | options | websocket
          | actor | callback | command | connect | connect_via | listens_for | on | scheduled_job | subscriber )
        | actor | db_task | receiver | route | shared_task
    ))(?![\w.])""",
    re.VERBOSE,
)
# Includes frames above the direct caller, because an application may apply the guard in a decorator of its own.
_FRAMES_MAX = 4


def check_decorator_order() -> None:
    """Raises `TypeError` if the calling decorator is being applied above a known route or task decorator."""
    for frame, number in islice(walk_stack(sys._getframe(1)), _FRAMES_MAX):
        lines = linecache.getlines(frame.f_code.co_filename, frame.f_globals)[number - 1 :]
        if not lines or not lines[0].lstrip().startswith("@") or _REGISTRATION.match(lines[0]):
            continue
        for line in takewhile(lambda line: not _DEFINITION.match(line), lines):
            if match := _REGISTRATION.match(line):
                raise TypeError(f"the function is registered without its guard; move the guard below {match[1]}")
