"""Which token each route needs, how requests without it are refused, and the exposure warnings."""

import re
from typing import cast

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.membership.members import QueryResult
from onevalue.common.net.addresses import HttpAddress, http_at
from onevalue.common.security.tokens import DIGEST_PREFIX, Tokens, digest_of, parse_tokens
from onevalue.web.access import REALM, Access, http_exposure
from onevalue.web.router import Level
from onevalue.web.security import Guard
from tests.support.golden import check_wording
from tests.support.web.node import Response, WebNode

WRITE, READ, WRONG = "write-token-of-tests", "read-token-of-tests+/=", "some-token-of-nobody"
WRITE_ONLY, BOTH = parse_tokens(f"write {WRITE}"), parse_tokens(f"write {WRITE}\nread {READ}")
OPEN_HTTP, CLOSED_HTTP = http_at("0.0.0.0", 8080), http_at("127.0.0.1", 8080)

ROUTES = {
    ("any" if each.any_method else each.method, each.rule.rule): each.level for each in WebNode().router.routes.values()
}

ANY_METHOD = ("GET", "HEAD", "POST", "PUT", "DELETE", "PATCH", "OPTIONS", "BREW")


def with_tokens(tokens: Tokens | None, *, is_insecure: bool = False) -> WebNode:
    node = WebNode(access=Access(is_insecure=is_insecure))
    node.context.access.tokens = tokens
    return node


def path_of(rule: str) -> str:
    return re.sub(r"<[^>]*>", "7", rule.replace("<action>", "use"))


def send_request(node: WebNode, method: str, path: str, *authorization: str) -> Response:
    wire = node.start_request(method, path, headers=dict(zip(["Authorization"], authorization, strict=False)))
    if path == "/v1/rollout/hosts" and node.membership.queries:
        node.membership.query_result.callback(QueryResult((), []))
    head, _, body = wire.take_bytes().partition(b"\r\n\r\n")  # some are endless streams
    first, *lines = head.decode().split("\r\n")
    headers = {name.lower(): value for name, _, value in (line.partition(": ") for line in lines)}
    return Response(int(first.split(" ")[1]), headers, body)


class RouteTests(SynchronousTestCase):
    def test_access_is_as_recorded(self) -> None:
        """Record every exception to: readers may GET, and only administrators may use other methods."""
        routes = WebNode(options=("--ofrep", "--task-voters=n2")).router.routes.values()
        unusual = [each for each in routes if each.level != (Level.READ if each.method == "GET" else Level.ADMIN)]
        check_wording("\n".join(sorted(f"{each.level.name} {each.line}" for each in unusual)))

    def test_a_digest_in_place_of_its_token_is_refused_with_its_own_remedy(self) -> None:
        digest = DIGEST_PREFIX + digest_of(READ.encode()).hex()
        response = send_request(with_tokens(BOTH), "GET", "/v1/value", f"Bearer {digest}")
        assert response.status == 401
        assert "send the token itself" in response.json["detail"]

    def test_an_undeclared_handler_never_runs(self) -> None:
        node, calls = with_tokens(None), []
        node.router.route("/v1/new")(lambda request: calls.append(request))  # noqa: PLW0108  # Klein needs a function
        assert (send_request(node, "GET", "/v1/new").status, calls) == (404, [])

    def test_each_route_requires_its_access_level(self) -> None:
        for (method, rule), need in ROUTES.items():
            for each in ANY_METHOD if method == "any" else ((method, "HEAD") if method == "GET" else (method,)):
                statuses, node = [], with_tokens(BOTH)
                for authorization in ((), (f"Bearer {WRONG}",), (f"Bearer {READ}",), (f"Bearer {WRITE}",)):
                    status = send_request(node, each, path_of(rule), *authorization).status
                    statuses.append(status if status in {401, 403} else 200)
                    if status in {401, 403}:
                        assert node.store.current.value == 42
                here = (
                    403 if "/v1/keys" in rule else 200
                )  # the routes of keys serve this host only, and the client is on another one
                expected = {
                    Level.OPEN: [200, 200, 200, 200],
                    Level.READ: [401, 401, 200, 200],
                    Level.SCOPED_WRITE: [401, 401, 403, 200],
                    Level.ADMIN: [401, 401, 403, here],
                }[need]
                assert statuses == expected, (each, rule)

    def assert_anonymous_clients_reach(self, level: Level, tokens: Tokens, *, is_insecure: bool) -> None:
        for (method, rule), need in ROUTES.items():
            node = with_tokens(tokens, is_insecure=is_insecure)
            for authorization in ((), (f"Bearer {WRONG}",)):
                response = send_request(node, "GET" if method == "any" else method, path_of(rule), *authorization)
                assert (response.status == 401) == (need > level), rule

    def test_reads_need_a_token_even_without_a_read_token(self) -> None:
        self.assert_anonymous_clients_reach(Level.OPEN, WRITE_ONLY, is_insecure=False)

    def test_an_insecure_node_without_a_read_token_lets_anyone_read(self) -> None:
        self.assert_anonymous_clients_reach(Level.READ, WRITE_ONLY, is_insecure=True)

    def test_an_insecure_node_with_a_read_token_requires_a_token(self) -> None:
        self.assert_anonymous_clients_reach(Level.OPEN, BOTH, is_insecure=True)

    def test_without_tokens_every_route_is_open(self) -> None:
        for method, rule in ROUTES:
            response = send_request(with_tokens(None), "GET" if method == "any" else method, path_of(rule))
            assert response.status not in {401, 421}, rule
            assert response.status != 403 or "/v1/keys" in rule, rule

    def test_an_unlisted_route_requires_a_write_token(self) -> None:
        level_of = WebNode().router.level_of
        for method in ANY_METHOD:
            for path in (
                "/page",
                "/page/a/b",
                "/page/../set/7",
                "/new",
                "/metrics/",
                "/v1",
                "/v2/value",
                "/set",
                "/healthz/x",
                "/notify/1",
                "/notify/1/2/3",
            ):
                assert level_of(method.encode(), path.encode()) is Level.ADMIN, (method, path)
            page = Level.OPEN if method in {"GET", "HEAD"} else Level.ADMIN
            assert (level_of(method.encode(), b"/"), level_of(method.encode(), b"/page/x")) == (page, page)
            expected = Level.READ if method in {"GET", "HEAD"} else Level.ADMIN
            for path in ("/v1/new", "/v1/new/x", "/v1/keysmith"):
                assert level_of(method.encode(), path.encode()) is expected, (method, path)
            assert level_of(method.encode(), b"/v1/keys/new\n") is Level.ADMIN

    def test_no_path_spelling_bypasses_the_check(self) -> None:
        for path in ("/%73et/7", "/%2Fset/7", "/set%2F7", "/%2f%2fset/7", "/set/7?x=/healthz", "/healthz%2F..%2Fset/7"):
            node = with_tokens(WRITE_ONLY)
            assert send_request(node, "GET", path).status == 401, path
            assert node.store.current.value == 42
        for path in ("/%73et/7", "/%2Fset/7", "/set%2F7"):
            node = with_tokens(WRITE_ONLY)
            assert send_request(node, "GET", path, f"Bearer {WRITE}").status == 200, path
        for path in ("/v1%2Fvalue", "/%2Fv1/value", "/%67et", "/%2f/get"):
            assert send_request(with_tokens(BOTH), "GET", path).status == 401, path
            assert send_request(with_tokens(BOTH), "GET", path, f"Bearer {READ}").status == 200, path


class ChallengeTests(SynchronousTestCase):
    def test_a_token_is_sent_as_bearer(self) -> None:
        for sent in ("Bearer {}", "bearer {}", "BEARER   {}  "):
            assert send_request(with_tokens(BOTH), "GET", "/get", sent.format(READ)).status == 200, sent
        for sent in ("{}", "Basic {}", "Bearer{}", "Bearer {} {}", 'Bearer "{}"', "Token {}", "Bearer {},", "Bearer"):
            assert send_request(with_tokens(BOTH), "GET", "/get", sent.format(READ, READ)).status == 401, sent

    def test_the_challenge_names_an_error_only_if_a_token_was_sent(self) -> None:
        """Leave out the error code if no bearer token was sent (RFC 6750, 3.1)."""
        invalid = f'{REALM}, error="invalid_token"'
        for sent, challenge in [((), REALM), (("Basic eDp5",), REALM), ((f"Bearer {WRONG}",), invalid)]:
            response = send_request(with_tokens(BOTH), "PUT", "/v1/value", *sent)
            assert response.headers["www-authenticate"] == challenge
        assert REALM == 'Bearer realm="onevalue"'
        response = send_request(with_tokens(BOTH), "PUT", "/v1/value", f"Bearer {READ}")
        assert response.headers["www-authenticate"] == f'{REALM}, error="insufficient_scope"'

    def test_two_authorization_headers_are_refused(self) -> None:
        """A proxy might use the other one."""
        node = with_tokens(BOTH)
        head = f"Host: n1\r\nAuthorization: Bearer {WRITE}\r\n".encode()
        twice = head + f"Authorization: Bearer {READ}\r\n".encode()
        [response] = node.dial(b"GET /set/7 HTTP/1.1\r\n" + twice + b"\r\n").take_responses()
        assert (response.status, node.store.current.value) == (401, 42)

    def test_the_error_format_depends_on_the_path(self) -> None:
        problem = send_request(with_tokens(BOTH), "PUT", "/v1/value")
        assert problem.headers["content-type"] == "application/problem+json"
        assert (problem.json["status"], problem.json["title"]) == (401, "Unauthorized")
        assert "a write token is required" in problem.json["detail"]
        text = send_request(with_tokens(BOTH), "GET", "/get")
        assert text.headers["content-type"].startswith("text/plain")
        assert b"a read token is required" in text.body
        assert send_request(with_tokens(BOTH), "HEAD", "/get").status == 401
        assert "read-only" in send_request(with_tokens(BOTH), "PUT", "/v1/value", f"Bearer {READ}").json["detail"]

    def test_the_token_is_never_echoed(self) -> None:
        lines: list[str] = []
        node = with_tokens(BOTH)
        guard = cast("Guard", node.site.resource)
        self.patch(guard._refusals, "info", lambda line, **fields: lines.append(line.format(**fields)))
        for method, path, token in (
            ("PUT", "/v1/value", WRONG),
            ("GET", "/set/7", READ),
            ("GET", "/set/7?a=b", WRONG),
            ("GET", "/v1/status", READ),
        ):
            response = send_request(node, method, path, f"Bearer {token}")
            assert token not in f"{response.headers}{response.body!r}{lines}"
        assert lines[1] == "GET /set/7 from 10.0.0.9 was refused: this token is read-only; use a write token"
        assert len(lines) == node.site.traffic.requests_denied == 3

    def test_an_error_in_the_check_denies_access(self) -> None:
        class Broken(Tokens):
            def permits(self, *_: object) -> bool:
                raise ZeroDivisionError

        node = with_tokens(Broken(BOTH.rights))
        assert send_request(node, "GET", "/set/7", f"Bearer {WRITE}").status == 500
        assert node.store.current.value == 42
        assert len(self.flushLoggedErrors(ZeroDivisionError)) == 1


class AuthorTests(SynchronousTestCase):
    def authors(self, comment: str) -> list[str]:
        node = with_tokens(parse_tokens(f"write {WRITE} {comment}"))
        named = {"Authorization": f"Bearer {WRITE}"}
        found = []
        for method, path, body in (("PUT", "/v1/value", b"{}"), ("PATCH", "/v1/value", b"{}"), ("GET", "/set/7", b"")):
            assert node.request(method, f"{path}?author=eve", body, named).status == 200
            found.append(node.store.current.author)
        return found

    def test_the_comment_of_the_token_is_the_author(self) -> None:
        assert self.authors("ann from the shop team") == ["ann from the shop team"] * 3
        assert self.authors("") == ["eve"] * 3

    def test_a_long_comment_is_truncated(self) -> None:
        assert self.authors("x" + "\u00e4" * 40) == ["x" + "\u00e4" * 31] * 3


class ReloadTests(SynchronousTestCase):
    def test_reloaded_tokens_apply_to_the_next_request(self) -> None:
        node = with_tokens(WRITE_ONLY)
        request = f"GET /set/7 HTTP/1.1\r\nHost: n1\r\nAuthorization: Bearer {WRITE}\r\n\r\n".encode()
        wire = node.dial(request)
        assert [r.status for r in wire.take_responses()] == [200]
        node.context.access.tokens = parse_tokens(f"write {WRONG}")
        node.send(wire, request)
        assert [r.status for r in wire.take_responses()] == [401]
        node.context.access.tokens = None
        node.send(wire, request)
        assert [r.status for r in wire.take_responses()] == [200]


class CrossSiteTests(SynchronousTestCase):
    def test_a_page_of_another_site_may_not_write_with_a_token_either(self) -> None:
        origin = {"Origin": "https://evil.example", "Access-Control-Request-Method": "PUT"}
        preflight = with_tokens(BOTH).request("OPTIONS", "/v1/value", headers=origin)
        assert preflight.status == 401
        assert not [name for name in preflight.headers if name.startswith("access-control")]
        node = with_tokens(BOTH)
        response = node.request("GET", "/set/7", headers={**origin, "Authorization": f"Bearer {WRITE}"})
        assert (response.status, node.store.current.value) == (403, 42)


class ExposureTests(SynchronousTestCase):
    def test_exposure_descriptions(self) -> None:
        tls = HttpAddress("ssl:8443:privateKey=k:certKey=c", "https", "0.0.0.0", 8443)
        open_reads = Access(WRITE_ONLY, is_insecure=True).tokens
        for http, tokens, nodes_sign, words in [
            (OPEN_HTTP, None, False, ["can read and write"]),
            (OPEN_HTTP, None, True, ["can read and write the document. To secure it"]),
            (CLOSED_HTTP, None, False, []),
            (OPEN_HTTP, open_reads, True, ["anonymous reads", "can read the tokens"]),
            (OPEN_HTTP, BOTH, True, ["can read the tokens"]),
            (OPEN_HTTP, BOTH, False, ["/notify", "can read the tokens"]),
            (tls, None, True, ["can read and write"]),
            (tls, open_reads, True, ["anonymous reads"]),
            (tls, WRITE_ONLY, True, []),
            (tls, BOTH, True, []),
            (tls, BOTH, False, ["--key-file"]),
            (CLOSED_HTTP, BOTH, True, []),
            (CLOSED_HTTP, BOTH, False, ["/strict/tasks"]),
            (HttpAddress("unix:/run/x", "", "localhost", 0), BOTH, True, []),
        ]:
            sentences = http_exposure(http, tokens, nodes_sign=nodes_sign)
            assert len(sentences) == len(words), (http, sentences)
            assert [word for word, sentence in zip(words, sentences, strict=True) if word not in sentence] == []
            assert all(str(http) in sentence for sentence in sentences)
