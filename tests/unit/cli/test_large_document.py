"""What a command does for one flag does not grow with the number of other flags."""

from functools import partial

from onevalue.common.types import Generation
from onevalue.flags.export import exported_document as export
from onevalue.store.state import State
from tests.support.cli.command_in_memory import CommandTestCase
from tests.support.flags.company import described_flags
from tests.support.web.node import WebNode


class LargeDocumentTests(CommandTestCase):
    def setUp(self):
        super().setUp()
        self.node = WebNode(state=State(Generation(4), described_flags(300)))
        self.export_sizes = []
        for cache in ("_small_exports", "_large_exports"):
            self.patch(export, cache, partial(self.counted, getattr(export, cache)))

    def counted(self, exports, value):
        flags = exports(value)
        self.export_sizes.append(len(flags.named))
        return flags

    def exchange(self, *arguments):
        count = len(self.export_sizes)
        response = super().exchange(*arguments)
        del self.export_sizes[count:]  # those of the node
        return response

    def test_commands_export_only_their_flag_and_its_group(self):
        for command in (
            "flag .shop.feature_0 off",
            "flag .shop.new 5%",
            "set .shop.feature_20=false",
            "undo .shop.feature_20 --yes",
        ):
            status, _, err = self.at_terminal(*command.split())
            assert status == 0, err
            assert max(self.export_sizes) == 2, command
