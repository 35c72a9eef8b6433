"""Recognize the process from which uWSGI forks its workers.

uWSGI forks without holding the GIL. If another thread of that process runs Python just then, the worker waits for the
GIL permanently. So a watch leaves no thread running there.
"""

import os
import sys
import threading


def is_loading_application() -> bool:
    """Return whether this is the main thread of uWSGI's first process, before it has become a worker."""
    uwsgi = sys.modules.get("uwsgi")
    if uwsgi is None or not hasattr(uwsgi, "masterpid"):
        return False
    is_first_process = uwsgi.worker_id() == 0 and uwsgi.masterpid() in {0, os.getpid()}  # 0 without --master
    return is_first_process and threading.get_ident() == threading.main_thread().ident
