"""The worker of the Celery tests. Its tasks say by files how far they have come."""

import os
from contextlib import suppress
from pathlib import Path

from celery import Celery
from celery.signals import task_postrun
from support import PATIENCE, patient, somebody, until

from refrain import account, email
from refrain.celery import current_permit, guarded

folder = Path(os.environ["JOBS_FOLDER"])
app = Celery("jobs", broker=f"redis+socket://{folder}/redis", backend=f"file://{folder}")
# No second message is fetched while a task runs, so the tests know which ones Redis holds.
app.conf.worker_prefetch_multiplier = 1
app.conf.worker_proc_alive_timeout = PATIENCE
app.conf.broker_channel_error_retry = True
# Messages past their visibility timeout are looked for every second.
app.conf.broker_transport_options = {
    "unacked_restore_interval": 1,
    "unacked_restore_throttle": 1,
    "unacked_mutex_expire": 5,
}
client = patient(os.environ["JOBS_NODE"])
hasty = patient(os.environ["JOBS_STAND_IN"], deadline=1, permit_life=3)
# The pool is forked from a process whose client is at work.
inherited = client.permit(somebody(), "sale")


def note(who: object, what: str) -> None:
    with (folder / f"{who}.log").open("a") as file:
        file.write(f"{what}\n")


@task_postrun.connect
def note_state(args: list[object], state: str, **_: object) -> None:
    note(args[0], state)


def work(who: str) -> None:
    note(who, "began")
    with suppress(Exception):
        until((folder / f"{who}.go").exists)
    note(who, "done")


app.task(name="plain", base=guarded(client, "sale", account))(work)
app.task(name="twice", base=guarded(client, "sale", lambda who: [email(f"{who}@{it}.example") for it in "aAa"]))(work)
app.task(name="steady", base=guarded(patient(os.environ["JOBS_STAND_IN"]), "sale", account, retry_after=0.1))(work)
app.task(name="hasty", base=guarded(hasty, "sale", account, retry_after=0.1), max_retries=0)(work)


@app.task(name="careful", base=guarded(client, "sale", account, interrupt=False), autoretry_for=(Exception,))
def careful(who: str) -> None:
    note(who, "began")
    until(lambda: not current_permit())
    note(who, "tidied")
    current_permit().require()
