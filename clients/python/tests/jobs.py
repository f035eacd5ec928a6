"""The worker for the Celery tests. Its tasks record their progress in files."""

import os
from contextlib import suppress
from pathlib import Path

from celery import Celery
from celery.signals import task_postrun
from harness import wait_until
from support import TIMEOUT, new_client, random_person

from refrain import account, email
from refrain.celery import current_permit, guarded

directory = Path(os.environ["JOBS_FOLDER"])
app = Celery("jobs")
# Disable prefetching, so that the tests know which messages are still in Redis.
app.conf.worker_prefetch_multiplier = 1
app.conf.worker_proc_alive_timeout = TIMEOUT
app.conf.broker_channel_error_retry = True
# Restore messages that are past their visibility timeout every second.
app.conf.broker_transport_options = {
    "unacked_restore_interval": 1,
    "unacked_restore_throttle": 1,
    "unacked_mutex_expire": 5,
}
client = new_client(os.environ["JOBS_NODE"])
short_timeout_client = new_client(os.environ["JOBS_STAND_IN"], deadline=1, permit_life=3)
# Open a permit, so that the pool is forked from a process with an active client.
inherited = client.permit(random_person(), "sale")


def record(person: object, step: str) -> None:
    with (directory / f"{person}.log").open("a") as file:
        file.write(f"{step}\n")


@task_postrun.connect
def record_state(args: list[object], state: str, **_: object) -> None:
    record(args[0], state)


def work(person: str) -> None:
    record(person, "began")
    with suppress(Exception):
        wait_until((directory / f"{person}.go").exists)
    record(person, "done")


app.task(name="plain", base=guarded(client, "sale", account))(work)
app.task(
    name="twice", base=guarded(client, "sale", lambda person: [email(f"{person}@{domain}.example") for domain in "aAa"])
)(work)
app.task(name="steady", base=guarded(new_client(os.environ["JOBS_STAND_IN"]), "sale", account, retry_after=0.1))(work)
app.task(name="hasty", base=guarded(short_timeout_client, "sale", account, retry_after=0.1), max_retries=1)(work)


@app.task(name="careful", base=guarded(client, "sale", account, interrupt=False), autoretry_for=(Exception,))
def careful(person: str) -> None:
    record(person, "began")
    wait_until(lambda: not current_permit())
    record(person, "tidied")
    current_permit().require()
