"""The ways in which programs reach the members."""

from enum import StrEnum
from pathlib import Path

from tests.support.project.manifests import DEPLOY


class Layout(StrEnum):
    HOSTS = "a node on every host"
    NAT = "NAT"
    THREE_URLS = "three URLs"
    HAPROXY = "HAProxy"
    HTTP2_PROXY = "an HTTP/2 proxy"


PROXY_CONFIGURATIONS = {
    Layout.HAPROXY: DEPLOY / "haproxy.cfg",
    Layout.HTTP2_PROXY: Path(__file__).with_name("http2_proxy.cfg"),
}
