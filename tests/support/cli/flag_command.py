"""Run `onevalue flag` against a node in memory that holds `.shop.nav`."""

import shlex

from tests.support.cli.command_in_memory import CommandTestCase
from tests.support.features.page_node import PageNode


class FlagTestCase(CommandTestCase):
    def hold(self, nav, **others):
        self.node = PageNode({"shop": {"nav": nav, **others}}).start_features()

    def flag(self, line, status=0):
        found = self.run_("flag", *shlex.split(line))
        assert found[0] == status, found
        return found[1:]

    def refused(self, line, status=1):
        before = self.node.store.current
        err = self.flag(line, status)[1]
        assert self.node.store.current is before
        return err

    @property
    def nav(self):
        return self.node.store.current.value["shop"]["nav"]

    @property
    def permanent(self):
        return self.node.store.current.view.permanent["shop"]["nav"]

    def before_the_write(self, *patches):
        exchange, pending = self.exchange, [*patches]

        def interfering(url, request, *more):
            if request.method != "GET" and pending:
                self.node.write("PATCH", {"shop": pending.pop()})
            return exchange(url, request, *more)

        self.patch(self, "exchange", interfering)
