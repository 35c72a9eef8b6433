"""Test what people hear who type the commands and options of other programs."""

from onevalue.cli import main as cli
from onevalue.cli import suggestions as habits
from tests.support.command_in_memory import CommandTestCase
from tests.support.golden import check_wording

COMMANDS = """
put 5                   onevalue set VALUE
apply -f x.json         onevalue set @FILE
del .percent            onevalue set .KEY=null
unset percent           onevalue set .KEY=null
rollback                onevalue undo
revert 12               onevalue undo
log                     onevalue history
ls                      onevalue get
nodes                   onevalue members
info                    onevalue status
subscribe               onevalue watch
agent -dev              onevalue run
join 10.0.0.1           onevalue run --join HOST
gte                     onevalue get
"""

OPTIONS = """
set --file ./x.json             onevalue set @./x.json
set -f x.json                   onevalue set @x.json
set --from-file=x.json          onevalue set @x.json
set --file                      onevalue set @FILE
set --value 5                   onevalue set 5
set --key .a --value 5          onevalue set .a=VALUE
set 5 --reason INC-4            -m INC-4
set 5 --cas 12                  --if-match TAG
set 5 --wait                    --ack all
set 5 --dry-run                 onevalue check FILE, which writes nothing
get -o json                     --json
get -ojson                      --json
get --print-value-only          --raw
get --watch                     onevalue watch
history -n 5                    --limit 5
undo --to-revision=12           onevalue set --from-history 12
watch --cmd ./apply.sh          --exec PROGRAM
get -H 10.0.0.1                 --url 10.0.0.1
status --endpoints=a,b          --url a,b
members -p 8085                 --url HOST:8085
get --cacert ca.pem             --ca-file ca.pem
"""


def rows(table: str) -> list[list[str]]:
    """Return what is typed, and what is advised."""
    return [[each.strip() for each in line.split("  ", 1)] for line in table.strip().split("\n")]


class SuggestionTests(CommandTestCase):
    """Nothing is written, and no node is asked."""

    def test_commands_of_other_tools_get_a_suggestion(self) -> None:
        for typed, right in rows(COMMANDS):
            status, _, err = self.run_(*typed.split())
            assert (status, f"Did you mean `{right}`?" in err) == (2, True), err

    def test_options_of_other_tools_get_a_suggestion(self) -> None:
        for typed, right in rows(OPTIONS):
            first, second = self.usage(*typed.split()).splitlines()
            assert first.endswith(f". Use {right}"), first
            assert "--help" in second

    def test_an_argument_to_status_is_suggested_as_a_host(self) -> None:
        for verb in ("status", "members"):
            check_wording(self.usage(verb, "n3"))

    def test_an_unquoted_message_is_suggested_with_quotes(self) -> None:
        check_wording(self.usage("set", "5", "-m", "INC", "412", "again"))
        assert "-m " not in self.usage("undo", "5", "-m", "INC", "--yes", "6")

    def test_no_suggestion_shadows_a_real_name(self) -> None:
        """A verb knows its own options before anybody looks here. A command is never one of ours."""
        named = {word for words, _ in habits._COMMANDS for word in words.split()}
        assert named.isdisjoint(cli.SUBCOMMANDS)
        assert set(habits._OPTIONS) <= set(cli.SUBCOMMANDS)
