"""The shop as a Celery application. Its broker is the directory `queue`."""

from pathlib import Path

import shop
from celery import Celery

FOLDERS = {"data_folder_in": "queue", "data_folder_out": "queue"}
BALLAST_SIZE = 250_000_000

app = Celery(broker="filesystem://", broker_transport_options={**FOLDERS, "polling_interval": 0.02})
app.conf.worker_max_memory_per_child = BALLAST_SIZE // 1024
ballast = []


@app.task(name="work")
def work(result_file):
    Path(result_file).write_text(f"{shop.work()}\n", encoding="ascii")


@app.task(name="grow")
def grow(result_file):
    """Exceed the memory limit, so that Celery recycles this worker after the task."""
    ballast.append(b"x" * BALLAST_SIZE)
    work(result_file)
