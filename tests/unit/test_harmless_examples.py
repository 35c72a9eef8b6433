"""No example in the documentation or in `--help` removes the keys of other teams without a warning.

tests/e2e/project/test_doc_examples.py checks the effect of the blocks that it runs. These tests read the text, so they
also cover the other blocks, and commands within a sentence.
"""

import argparse
import re
from importlib import import_module

from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli.main import HELP, RUN, SUBCOMMANDS
from tests.support.manual.blocks import PAGES, ROOT, blocks_of, code_of, prose_of
from tests.support.manual.writes import harmful_writes, warns, whole_writes

WHOLE_WRITES = """\
onevalue set 43
onevalue set '{"checkout": true}' --token-file ~/onevalue-admin.token
generate | onevalue set -
onevalue set @flags.yaml
onevalue set --from-history 11
onevalue rollout @value.json --stages canary=yes
onevalue restore prod.backup --overwrite
onevalue apply prod.yaml --prune --overwrite .
curl -H "Authorization: Bearer $TOKEN" -X PUT -d 43 http://127.0.0.1:8080/v1/value
curl http://127.0.0.1:8080/set/43
PUT /v1/rollout {"on": ["web-1"], "next": {"release": "v1.3"}}
redis-cli SET value v1.2
await aio.set({"checkout": True})"""

OTHER_COMMANDS = """\
onevalue set .checkout=true
onevalue set -m INC-412 '.hosts[0]=web1'
onevalue rollout --back
onevalue apply prod.yaml --overwrite .shop
curl -X PATCH -d '{"percent": 25}' http://127.0.0.1:8080/v1/value
curl -X PUT -d 43 http://127.0.0.1:8080/v1/value/dry-run"""

HISTORY = ("CHANGELOG.md", "docs/operations/upgrading.md")
"""Pages whose sentences quote commands to say what has changed."""


def text_of(page):
    return (ROOT / page).read_text(encoding="utf-8")


def descriptions():
    yield HELP
    for name, (module, attribute, _) in SUBCOMMANDS.items():
        if name != RUN:
            parser = argparse.ArgumentParser()
            getattr(import_module(module), attribute).add_options(parser)
            yield parser.description or ""


class RecognitionTests(SynchronousTestCase):
    def test_each_way_to_replace_the_value_is_recognized(self):
        assert whole_writes(WHOLE_WRITES) == WHOLE_WRITES.splitlines()

    def test_only_a_write_that_insists_is_harmful(self):
        assert harmful_writes("onevalue set 43\nonevalue set 44 --yes") == ["onevalue set 44 --yes"]

    def test_writes_of_keys_are_not(self):
        assert whole_writes(OTHER_COMMANDS) == []

    def test_a_warning_counts_only_at_the_start_of_the_same_section(self):
        warning = "**It replaces the whole document**, and all keys."
        paragraphs = ["# A", warning, "    one", "text", "    two"]
        paragraphs += ["## B", "    three"]
        paragraphs += ["## C", "text", warning, "    four"]
        page = "\n\n".join(paragraphs) + "\n"
        assert [warns(block.introduction) for block in code_of(page)] == [True, True, False, False]


class ExampleTests(SynchronousTestCase):
    def test_a_block_that_replaces_the_value_is_in_a_section_that_warns_first(self):
        blocks = [(page, block) for page in PAGES for block in code_of(text_of(page)) if harmful_writes(block.code)]
        assert blocks
        assert [(page, block.code) for page, block in blocks if not warns(block.introduction)] == []

    def test_exactly_those_blocks_are_marked(self):
        blocks = [(page, block) for page in PAGES for block in blocks_of(page)]
        wrong = [(page, block.code) for page, block in blocks if block.replaces_value != bool(whole_writes(block.code))]
        assert wrong == []

    def test_a_paragraph_that_quotes_such_a_command_says_what_it_does(self):
        silent = []
        for page in sorted(set(PAGES) - set(HISTORY)):
            for paragraph in re.split(r"\n\n|\n(?=[-|] )", prose_of(text_of(page))):
                text = " ".join(paragraph.split())
                commands = "\n".join(re.findall(r"`(onevalue[ .][^`]+|curl [^`]+)`", text))
                if "whole document" not in text:
                    silent += [(page, command) for command in harmful_writes(commands)]
        assert silent == []

    def test_help_says_whole_document_in_or_just_before_such_an_example(self):
        silent = []
        for description in descriptions():
            paragraphs = description.split("\n\n")
            for before, examples in zip(["", *paragraphs], paragraphs, strict=False):
                if "replaces the whole document" not in before and examples.startswith(" "):
                    commands = [line for line in examples.splitlines() if "whole document" not in line]
                    silent += harmful_writes("\n".join(line.strip().partition("   ")[0] for line in commands))
        assert silent == []
