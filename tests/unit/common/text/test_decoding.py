"""Decoding of text files in the encodings that editors use."""

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.text.decoding import decode_text

TEXT = '{"notice": "Café"}\n'


class TextTests(SynchronousTestCase):
    def test_all_encodings_give_the_same_result(self) -> None:
        """Notepad and Excel write a byte order mark, and PowerShell 5 writes UTF-16."""
        for encoding in ("utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"):
            assert decode_text(TEXT.encode(encoding)) == TEXT, encoding
            assert decode_text("1".encode(encoding)) == "1", encoding

    def test_line_endings_are_normalized(self) -> None:
        assert decode_text(b"a\r\nb\rc\n") == "a\nb\nc\n"

    def test_invalid_bytes_are_rejected_or_replaced(self) -> None:
        for data in ("Café".encode("latin-1"), "a".encode("utf-16") + b"\xff"):
            with pytest.raises(UnicodeDecodeError):
                decode_text(data)
            assert "\ufffd" in decode_text(data, "replace")
