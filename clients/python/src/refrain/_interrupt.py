"""Stops running code when its permit ends."""

import signal
import threading
from collections.abc import Callable
from types import FrameType
from typing import TypeVar

from ._permit import Permit

T = TypeVar("T")


class _Stop(BaseException):
    """No `Exception`, so that the code's own `except Exception` doesn't carry on."""


def run_while(permit: Permit, work: Callable[[], T]) -> T:
    """Raises what ended the permit. Python can interrupt only the main thread: others must look at the permit."""
    if threading.current_thread() is not threading.main_thread() or not hasattr(signal, "SIGURG"):
        permit.require()
        return work()
    thread = threading.get_ident()
    stop = _Stop()
    running = False

    def handle(number: int, frame: FrameType | None) -> None:
        nonlocal running
        # Guarded work may be nested, and the signal may be meant for the outer one.
        if callable(previous):
            previous(number, frame)
        if running and not permit:
            running = False
            raise stop

    # Celery doesn't use this signal, and one that comes late is ignored by default.
    previous = signal.getsignal(signal.SIGURG)
    signal.signal(signal.SIGURG, handle)
    try:
        permit.on_end(lambda _: signal.pthread_kill(thread, signal.SIGURG))
        try:
            running = True
            permit.require()
            return work()
        finally:
            running = False
    except _Stop as raised:
        if raised is stop:
            permit.require()
        raise
    finally:
        signal.signal(signal.SIGURG, previous or signal.SIG_DFL)
