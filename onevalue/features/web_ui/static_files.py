"""Serve the web UI's static files."""

import hashlib
from dataclasses import dataclass
from pathlib import Path

from klein import Klein
from twisted.web.iweb import IRequest

from onevalue.web.openapi.builders import text_response
from onevalue.web.requests import client_has
from onevalue.web.responses import ProblemError
from onevalue.web.router import Level, operation

DIRECTORY = Path(__file__).with_name("browser")
INDEX = "index.html"
DIALOGS = "dialogs.html"  # a part of INDEX

MEDIA_TYPES = {
    ".html": b"text/html; charset=utf-8",
    ".js": b"text/javascript; charset=utf-8",
    ".css": b"text/css; charset=utf-8",
    ".svg": b"image/svg+xml",
    ".txt": b"text/plain; charset=utf-8",
}
"""The file types that are served; other files in the directory are not."""

SECURITY_POLICY = (
    b"default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; "
    b"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; "
    b"trusted-types 'none'"
)
"""Allow nothing from other sites, nothing inline, and no conversion of strings to markup (CSP 3, Trusted Types)."""

HEADERS = {
    b"Content-Security-Policy": SECURITY_POLICY,
    b"X-Content-Type-Options": b"nosniff",
    b"Referrer-Policy": b"no-referrer",
    b"Cross-Origin-Resource-Policy": b"same-origin",
}


@dataclass(frozen=True, slots=True)
class File:
    media_type: bytes
    body: bytes
    tag: str


class PageRoutes:
    """GET / and /page/NAME. The files contain no data, so they require no token."""

    app = Klein()

    def __init__(self) -> None:
        self._files: dict[str, File] | None = None

    @app.route("/", methods=["GET"])
    @operation(
        Level.OPEN,
        "showPage",
        "Show the web UI",
        success=text_response("HTML", "text/html"),
        parameters=("If-None-Match",),
    )
    def index(self, request: IRequest) -> bytes:
        return self.file(request, INDEX)

    @app.route("/page/<name>", methods=["GET"])
    @operation(
        Level.OPEN,
        "readPageFile",
        "Read a file of the web UI",
        success=text_response("the file", "*/*"),
        failures=(404,),
        parameters=("If-None-Match",),
    )
    def file(self, request: IRequest, name: str) -> bytes:
        if self._files is None:
            self._files = load()
        file = self._files.get(name)
        if file is None:
            raise ProblemError(404, "no such path")
        for header, value in HEADERS.items():
            request.setHeader(header, value)
        if client_has(request, file.tag):
            return b""
        request.setHeader(b"Content-Type", file.media_type)
        request.setHeader(b"Content-Length", b"%d" % len(file.body))
        return file.body


def load() -> dict[str, File]:
    """Read all static files. This waits for the first request, to save memory on nodes whose web UI nobody visits."""
    found = {}
    for path in sorted(DIRECTORY.iterdir()):
        media_type = MEDIA_TYPES.get(path.suffix)
        if media_type is not None and path.is_file() and path.name != DIALOGS:
            body = path.read_bytes()
            if path.name == INDEX:
                body = body.replace(f"<!-- {DIALOGS} -->".encode(), (DIRECTORY / DIALOGS).read_bytes())
            found[path.name] = File(media_type, body, hashlib.sha256(body).hexdigest()[:16])
    return found
