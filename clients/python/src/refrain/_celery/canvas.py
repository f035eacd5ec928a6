"""Ends a denied task and the rest of its chain, without failing the group or chord that contains them."""

from collections.abc import Iterator
from typing import Any

from celery import states
from celery.app.task import Context
from celery.exceptions import TaskRevokedError


def in_group(request: Any) -> bool:
    """Returns whether a group or chord waits for the task or for the end of its chain."""
    # A chord's callback also has a group ID, but no index.
    return any(last and (step.chord or step.group_index is not None) for step, last in _steps(request))


def drop(task: Any, request: Any, reason: str) -> None:
    """Records the final state of the task and of the steps that will not run."""
    # Any final state other than SUCCESS fails the whole group.
    state, result = (states.SUCCESS, None) if in_group(request) else (states.REVOKED, TaskRevokedError(reason))
    for step, last in _steps(request):
        if (ignored := vars(step).get("ignore_result")) is None:
            ignored = task.app.tasks.get(step.get("task"), task).ignore_result
        if step.id and not ignored:
            task.backend.store_result(step.id, result, state, request=step)
        # The chords of earlier steps are inside the person's chain, so their callbacks must not run.
        if last and step.chord:
            task.backend.on_chord_part_return(step, state, result)


def _steps(request: Any) -> Iterator[tuple[Any, bool]]:
    """Yields the task and each later task in its chain, and whether the chain ends with it."""
    yield request, not request.chain
    # Celery stores the remaining steps in reverse order.
    yield from _flatten((request.chain or [])[::-1], True)


def _flatten(chain: list[Any], ends: bool) -> Iterator[tuple[Any, bool]]:
    for position, signature in enumerate(chain, 1):
        last = ends and position == len(chain)
        kwargs, options = signature["kwargs"], signature["options"]
        match signature.get("subtask_type"):
            case "chain":
                yield from _flatten(kwargs["tasks"], last)
            case "group":
                for member in kwargs["tasks"]:
                    yield from _flatten([member], last)
            case "chord":
                header = [kwargs["header"]] if isinstance(kwargs["header"], dict) else kwargs["header"]
                yield from _flatten([*header, kwargs["body"]], last)
            case _:
                ids = {"id": options.get("task_id"), "group": options.get("group_id")}
                yield Context(options, task=signature["task"], **ids), last
