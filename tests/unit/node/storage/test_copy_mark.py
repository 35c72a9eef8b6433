"""A marked data directory refuses the name under which it was found to be a copy."""

import tempfile
from pathlib import Path

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import ConfigError
from onevalue.node.storage.copy_mark import MARK_NAME, refuse_marked_copy


class RefusalTests(SynchronousTestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.directory / MARK_NAME).write_text("n1")

    def test_the_refusal_names_the_file_to_delete(self):
        with pytest.raises(ConfigError, match=str(self.directory / MARK_NAME)):
            refuse_marked_copy(self.directory, "n1")

    def test_another_name_is_not_refused(self):
        refuse_marked_copy(self.directory, "rehearsal")
