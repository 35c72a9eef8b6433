"""Patch the standard library before the application is imported, as gevent advises. Also a config file of gunicorn."""

from gevent import monkey

monkey.patch_all()
