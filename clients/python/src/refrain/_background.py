"""The thread on which all calls of a process run.

Both clients hand their calls to it, so they share all logic, and permits are renewed while the caller is busy.
"""

import asyncio
import logging
import os
import selectors
import threading
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any, TypeVar

T = TypeVar("T")
log = logging.getLogger("refrain")

# By process id. A forked child keeps its parent's loop untouched: cleaning it up would write to shared sockets.
_loops: dict[int, asyncio.AbstractEventLoop] = {}


class _Threads(ThreadPoolExecutor):
    """For callbacks and name lookups. The standard pool refuses work once the main thread has ended."""

    def submit(self, function: Callable[..., T], /, *args: Any, **kwargs: Any) -> Future[T]:
        future: Future[T] = Future()
        future.set_running_or_notify_cancel()

        def work() -> None:
            try:
                future.set_result(function(*args, **kwargs))
            except Exception as error:  # noqa: BLE001
                future.set_exception(error)

        threading.Thread(target=work, name="refrain-helper", daemon=True).start()
        return future


def _report(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    # A program may end without closing its client. grpclib then closes the connection, and would call that an error.
    if not context["message"].startswith("Unclosed connection"):
        loop.default_exception_handler(context)


def loop() -> asyncio.AbstractEventLoop:
    pid = os.getpid()
    if pid not in _loops:
        # Not epoll, whose state in the kernel a child would share. No lock, which a child could inherit locked.
        new = asyncio.SelectorEventLoop(getattr(selectors, "PollSelector", selectors.SelectSelector)())
        new.set_default_executor(_Threads())
        new.set_exception_handler(_report)
        if _loops.setdefault(pid, new) is not new:
            new.close()
        else:
            try:
                threading.Thread(target=new.run_forever, name="refrain", daemon=True).start()
            except RuntimeError:
                _loops.pop(pid).close()
                raise
    return _loops[pid]


def submit(work: Coroutine[Any, Any, T]) -> Future[T]:
    return asyncio.run_coroutine_threadsafe(work, loop())


def run(work: Coroutine[Any, Any, T]) -> T:
    """Waits for work that has a deadline of its own."""
    future = submit(work)
    try:
        return future.result()
    finally:
        future.cancel()


async def run_async(work: Coroutine[Any, Any, T]) -> T:
    return await asyncio.wrap_future(submit(work))


@contextmanager
def to_its_end(opt_out: Coroutine[Any, Any, T]) -> Iterator[Future[T]]:
    """Goes on until its deadline if the caller is cancelled: a visitor who hangs up has still opted out."""

    def tell(done: Future[T]) -> None:
        if error := done.exception():
            log.error("an opt-out failed after its caller was cancelled: %s", error)

    future = submit(opt_out)
    try:
        yield future
    finally:
        if not future.done():
            future.add_done_callback(tell)


async def open_async(work: Coroutine[Any, Any, T], close: Callable[[T], None]) -> T:
    """Closes what was opened for a caller who has been cancelled, or it would be kept up for ever."""
    future = submit(work)
    try:
        return await asyncio.shield(asyncio.wrap_future(future))
    except asyncio.CancelledError:
        future.add_done_callback(lambda done: None if done.exception() else close(done.result()))
        raise
