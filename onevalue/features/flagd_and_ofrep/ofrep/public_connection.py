"""A visitor's connection. Browsers send all cookies of the site, which may exceed the limits of headers."""

from onevalue.common.monitoring.logs import class_log
from onevalue.web.server.connection import LimitedChannel

COOKIES_SIZE_MAX = 1024 * 1024
"""Bytes of cookies in a request; more get status 431. A browser keeps at most 180 cookies of 4 KiB for a site."""

_EMPTY_COOKIE = b"cookie:"


class PublicChannel(LimitedChannel):
    """Discards cookies as they arrive, so that they take no memory."""

    _log = class_log("onevalue.features.flags.ofrep.public_connection.PublicChannel")
    _discarded_size = 0
    _unparsed = b""  # the input that remains after a long cookie, which stops Twisted's parser

    def dataReceived(self, data: bytes) -> None:
        super().dataReceived(data)
        while self._unparsed:
            data, self._unparsed = self._unparsed, b""
            super().dataReceived(data)

    def lineReceived(self, line: bytes) -> None:
        if not self._is_cookie(line):
            super().lineReceived(line)
        elif self._discard(line):
            super().lineReceived(_EMPTY_COOKIE)  # a folded line must not continue the header before it

    def lineLengthExceeded(self, data: bytes) -> None:
        if not self._is_cookie(data):
            super().lineLengthExceeded(data)
            return
        end = data.find(b"\r\n")
        if end < 0:
            end = len(data) - 1  # the last byte may be the CR
        if self._discard(data[:end]):
            self._unparsed = _EMPTY_COOKIE + data[end:]

    def allHeadersReceived(self) -> None:
        self._discarded_size = 0
        super().allHeadersReceived()

    def _is_cookie(self, line: bytes) -> bool:
        return bool(self.requests) and line[: len(_EMPTY_COOKIE)].lower() == _EMPTY_COOKIE

    def _discard(self, cookies: bytes) -> bool:
        """Return False if the request was refused."""
        self._discarded_size += len(cookies)
        if self._discarded_size > COOKIES_SIZE_MAX:
            self.refuse(431, f"the cookies of a request may have at most {COOKIES_SIZE_MAX} bytes")
            return False
        return True
