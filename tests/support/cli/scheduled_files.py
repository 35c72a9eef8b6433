"""A pipeline whose file has a flag with a schedule."""

from tests.support.cli.scheduling import ScheduleTestCase, flag_with


class PipelineTestCase(ScheduleTestCase):
    """`applied` is `.shop.nav` in the base, which moves after each job that succeeds."""

    def setUp(self):
        super().setUp()
        self.applied = flag_with(0)

    def shop(self, flag, name, **others):
        keys = {"rps": 1, **others}
        return self.file({"shop": keys if flag is None else {"nav": flag, **keys}}, name)

    def commit(self, flag, options="--warnings-as-errors", status=0, **others):
        """Run the job of a commit, which also sets the `others` keys of `.shop`."""
        base = self.shop(self.applied, "base.json")
        printed = self.command(f"apply {self.shop(flag, 'prod.json', **others)} --base {base} {options}", status)
        if status == 0:
            self.applied = flag
        return printed
