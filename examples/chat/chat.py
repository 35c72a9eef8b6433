"""A webhook that prints each post, to try the example without Slack."""

import sys
from http.server import BaseHTTPRequestHandler, HTTPServer


class Chat(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        sys.stdout.write(f"{body.decode()}\n")
        sys.stdout.flush()
        self.send_response(200)
        self.end_headers()


HTTPServer(("127.0.0.1", 8009), Chat).serve_forever()
