"""The files of the live page, and their headers."""

import re

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.security.tokens import parse_tokens
from onevalue.features.web_ui.static_files import DIRECTORY, HEADERS, MEDIA_TYPES, SECURITY_POLICY, PageRoutes, load
from tests.support.web.node import WebNode

LINE_LENGTH_MAX = 120
LINES_MAX = 450  # as for every other file (CONTRIBUTING.md)


class ServedTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.node = WebNode()

    def test_the_page_is_at_the_root(self) -> None:
        response = self.node.get("/")
        assert (response.status, response.headers["content-type"]) == (200, "text/html; charset=utf-8")
        assert response.body.startswith(b"<!doctype html>")
        assert (DIRECTORY / "dialogs.html").read_bytes() in response.body
        for name, value in HEADERS.items():
            assert response.headers[name.decode().lower()] == value.decode()

    def test_each_file_is_served_with_its_type(self) -> None:
        for name, file in load().items():
            response = self.node.get(f"/page/{name}")
            assert response.status == 200, name
            assert name == "index.html" or response.body == (DIRECTORY / name).read_bytes(), name
            assert response.headers["content-type"] == MEDIA_TYPES["." + name.rsplit(".", 1)[1]].decode()
            assert response.headers["etag"] == f'"{file.tag}"'
            assert response.headers["x-content-type-options"] == "nosniff"
        assert sorted([*load(), "dialogs.html"]) == sorted(path.name for path in DIRECTORY.iterdir())

    def test_a_client_with_the_current_etag_gets_304(self) -> None:
        tag = self.node.get("/").headers["etag"]
        response = self.node.get("/", If_None_Match=tag)
        assert (response.status, response.body) == (304, b"")
        assert response.headers["content-security-policy"] == SECURITY_POLICY.decode()
        assert self.node.request("HEAD", "/page/main.js").status == 200

    def test_an_unknown_file_is_404(self) -> None:
        for name in (
            "x.js",
            "../page.py",
            "..%2fpage.py",
            "%2e%2e/page.py",
            "..%2F..%2Fsetup.py",
            "%2fetc%2fpasswd",
            "main.js/",
            "main.js%00",
            ".",
            "..",
            "",
            "__init__.py",
            "a/main.js",
            "..%5cpage.py",
        ):
            assert self.node.get(f"/page/{name}").status == 404, name
        assert self.node.get("/page").status == 404

    def test_it_needs_no_token(self) -> None:
        self.node.context.access.tokens = parse_tokens("write some-token-of-tests-1\nread some-token-of-tests-2")
        assert [self.node.get(path).status for path in ("/", "/page/main.js", "/v1/live")] == [200, 200, 401]

    def test_files_are_loaded_on_the_first_request(self) -> None:
        routes = PageRoutes()
        assert routes._files is None


class FileTests(SynchronousTestCase):
    def own(self) -> dict[str, str]:
        return {path.name: path.read_text(encoding="utf-8") for path in DIRECTORY.iterdir()}

    def test_scripts_and_styles_have_a_header_comment_and_fit_the_size_limits(self) -> None:
        for name, text in self.own().items():
            if name.endswith((".js", ".css")):
                assert text.startswith(("// ", "/* ")), name
            assert text.count("\n") < LINES_MAX, name
            assert [line for line in text.splitlines() if len(line) > LINE_LENGTH_MAX and name != "icon.svg"] == [], (
                name
            )

    def test_no_external_resources_are_loaded(self) -> None:
        for name, text in self.own().items():
            assert re.findall(r"https?://(?!www\.w3\.org/)[^\s\"']+", text) == [], name

    def test_text_never_becomes_markup(self) -> None:
        """Names and values are untrusted."""
        for name, text in self.own().items():
            found = re.findall(r"innerHTML|outerHTML|insertAdjacentHTML|document\.write|\beval\(|new Function", text)
            found += (
                re.findall(r"<script(?![^>]*src=)|<style|\sstyle=|\son[a-z]+=", text) if name.endswith("html") else []
            )
            assert found == [], name

    def test_each_file_is_used(self) -> None:
        sources = self.own()
        named = re.findall(r'"page/([^"]+)"', sources["index.html"])
        for text in sources.values():
            named += re.findall(r'from "\./([^"]+)"', text)
        assert sorted(dict.fromkeys([*named, "index.html"])) == sorted(load())
