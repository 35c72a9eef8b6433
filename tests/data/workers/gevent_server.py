"""Serve the shop with gevent's own server, at the HOST:PORT in the first argument."""

import gevent_patch  # noqa: F401  # isort: skip

import sys

from gevent.pywsgi import WSGIServer
from shop import application

WSGIServer(sys.argv[1], application).serve_forever()
