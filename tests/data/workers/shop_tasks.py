"""The shop as a Celery application. Its broker is the directory `queue`."""

from pathlib import Path

import shop
from celery import Celery

FOLDERS = {"data_folder_in": "queue", "data_folder_out": "queue"}

app = Celery(broker="filesystem://", broker_transport_options={**FOLDERS, "polling_interval": 0.02})


@app.task(name="work")
def work(result_file):
    Path(result_file).write_text(f"{shop.work()}\n", encoding="ascii")
