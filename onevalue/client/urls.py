"""The ways in which users name nodes: HOST, HOST:PORT or a URL, alone or in a list."""

import re
from collections.abc import Iterable, Sequence
from urllib.parse import urlsplit

from onevalue.common.text.option_values import items, without_secrets

PORTS = {"http": 80, "https": 443}
DEFAULT_PORT = 8080
DEFAULT_URL = f"http://127.0.0.1:{DEFAULT_PORT}"

_ROUTE = re.compile(
    r"(?<!/)/v1(?:/|/(?:value|watch|live|history|audit|undo|dismiss|rollout|ramp|applied|heartbeat|status|members|fleet"
    r"|targets|query|event|force-leave|keys|tokens|backup|tasks|openapi|page)(?:\.json)?(?:[/?#](?!.*\bv1/).*)?)?$"
)
"""The route at the end of a pasted API URL. Any other path is a proxy's prefix, even if it contains /v1/."""


def split(text: str) -> list[str]:
    """Split a list of nodes at commas, semicolons and whitespace."""
    return [text] if re.search("://[^/]*@", text) else items(text)  # keep a password whole, for `url_of` to hide


def has_https(nodes: Iterable[str]) -> bool:
    return any(node.lower().startswith("https:") for node in nodes)


def urls_of(nodes: Sequence[str]) -> list[str]:
    """Apply `url_of` to a list. In `https://a:8080,b:8080`, b takes the scheme too, which protects the token."""
    scheme = "https" if has_https(nodes) else "http"
    return [url_of(node, scheme) for node in nodes]


def url_of(node: str, scheme: str = "http") -> str:
    """Normalize a URL, HOST or HOST:PORT to a node's URL. Raise ValueError if it is invalid."""
    base = _ROUTE.sub("", node)
    base = base if "://" in base else base.removesuffix("/")
    url = base if "/" in base else f"{scheme}://{_with_port(base)}"
    try:
        parts = urlsplit(url)
        good = parts.scheme in PORTS and parts.hostname and parts.port != 0
    except ValueError:
        good = False
    if not good or parts.username is not None or parts.query or parts.fragment or not url.isprintable() or " " in url:
        shown = without_secrets(node if "@" in node else url)
        raise ValueError(f"{shown!r} is not a valid node address. Use HOST, HOST:PORT or a URL such as {DEFAULT_URL}")
    return url


def _with_port(node: str) -> str:
    host = f"[{node}]" if node.count(":") > 1 and not node.startswith("[") else node  # a bare IPv6 address
    return host if re.search(r":[^]:]*$", host) else f"{host}:{DEFAULT_PORT}"


def port_note(url: str) -> str:
    """Return a suffix such as " (port 443)" for an error; "" if the URL shows its port."""
    parts = urlsplit(url)
    if parts.port or parts.scheme not in PORTS:
        return ""
    return f" (port {PORTS[parts.scheme]})"
