"""Workers of a Flask and a Django application, which share their tasks."""

import os
import signal
from pathlib import Path
from typing import Any

from celery import Celery, Task, shared_task
from celery.signals import task_postrun
from support import TIMEOUT, new_client

from refrain import Identifier, account
from refrain.celery import current_permit, guarded

directory = Path(os.environ["JOBS_FOLDER"])

if os.environ.get("DJANGO_SETTINGS_MODULE"):
    import django
    from django.conf import settings
    from django.db import connection, models, transaction

    settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": directory / "db"}})
    django.setup()
    app = Celery("shop")

    class Alias(models.Model):  # type: ignore[misc]
        name = models.TextField()
        account = models.TextField()

        class Meta:
            app_label = "shop"

    with connection.schema_editor() as editor:
        editor.create_model(Alias)
    Alias.objects.create(name="alias", account="out")

    def aliases() -> dict[str, str]:
        return dict(Alias.objects.values_list("name", "account"))

    @shared_task(name="order")
    def order(name: str, commit: bool) -> None:
        with transaction.atomic():
            send.delay_on_commit(name)
            transaction.set_rollback(not commit)
else:
    import flask

    web = flask.Flask("shop")
    web.config["ALIASES"] = {"alias": "out"}

    class FlaskTask(Task):  # type: ignore[misc]
        def __call__(self, *args: Any, **kwargs: Any) -> Any:
            with web.app_context():
                return self.run(*args, **kwargs)

    app = Celery("shop", task_cls=FlaskTask)
    app.set_default()

    def aliases() -> dict[str, str]:
        return dict(flask.current_app.config["ALIASES"])


app.conf.update(worker_proc_alive_timeout=TIMEOUT, worker_lost_wait=0.1)


def customer(name: str) -> Identifier:
    if name == "deleted":
        raise LookupError
    return account(aliases().get(name, name))


def record(name: object, step: str) -> None:
    with (directory / f"{name}.log").open("a") as file:
        file.write(f"{step}\n")


@task_postrun.connect
def record_state(task_id: str, state: str, **_: object) -> None:
    record(task_id, state)


Sale = guarded(new_client(os.environ["JOBS_STAND_IN"]), "sale", customer, retry_after=0.1)


@shared_task(name="send", base=Sale, max_retries=1, autoretry_for=(Exception,), default_retry_delay=0)
def send(name: str) -> str:
    record(name, "sent")
    if name.startswith("killed"):
        os.kill(os.getpid(), signal.SIGKILL)
    if name.startswith("endless"):
        current_permit().wait(TIMEOUT).require()
    return name


@shared_task(name="echo")
def echo(value: object) -> object:
    record(value, "echoed")
    return value
