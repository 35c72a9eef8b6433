"""Serve the shop from a `multiprocessing.Pool`. The arguments are HOST:PORT and the start method."""

import multiprocessing
import signal
import sys
from wsgiref.simple_server import make_server

import shop


class Service:
    def __init__(self, start_method):
        self._context = multiprocessing.get_context(start_method)
        self._pool = self._context.Pool(2)

    def __call__(self, environ, start_response):
        if environ["REQUEST_METHOD"] == "GET":
            return shop.respond(start_response, self._pool.apply(shop.work))
        self.close()
        self._pool = self._context.Pool(2)
        return shop.respond(start_response, "recycled")

    def close(self):
        self._pool.close()
        self._pool.join()


if __name__ == "__main__":
    host, port = sys.argv[1].split(":")
    service = Service(sys.argv[2])
    server = make_server(host, int(port), service)
    server.timeout = 0.1
    signals = []
    signal.signal(signal.SIGTERM, lambda number, _frame: signals.append(number))
    while not signals:
        server.handle_request()
    service.close()
