"""The hooks in the guides for Python and Node.js emit events that tell participants from outsiders and testers."""

import json
import subprocess
import sys
from contextlib import closing

import pytest

from tests.lab.node_provider import link_packages
from tests.lab.nodes import NodeProcess, start_all
from tests.lab.processes import environment
from tests.support.manual.blocks import blocks_of
from tools.loopback import reserve_address

TIME_MAX_S = 90
EVENT = "feature_flag.evaluation"
FIELDS = ("feature_flag.key", "feature_flag.context.id", "org", "feature_flag.result.variant")

BUTTON = {
    "enabled": True,
    "enabled_for": {"percent": 100},
    "disabled_for": {"users": ["outsider"]},
    "split": {"control": 50, "green": 50, "by": "org", "pinned": {"green": {"users": ["qa1"]}}},
}
DOCUMENT = {"shop": {"button": BUTTON}}
LABELS = {
    ("ann", "acme"): "control",
    ("bob", "initech"): "green",
    ("qa1", "acme"): "pinned green",
    ("eve", ""): "default control",
    ("outsider", "initech"): "off",
}
"""By user and organization."""

IN_PYTHON = """
import json, sys
from openfeature.evaluation_context import EvaluationContext
from opentelemetry.logs import set_logger_provider
from opentelemetry.sdk.logs import LoggerProvider
from opentelemetry.sdk.logs.export import InMemoryLogRecordExporter, SimpleLogRecordProcessor
from onevalue.openfeature import Provider

exporter, provider = InMemoryLogRecordExporter(), LoggerProvider()
provider.add_log_record_processor(SimpleLogRecordProcessor(exporter))
set_logger_provider(provider)
api.set_provider_and_wait(Provider())
for user, org in json.loads(sys.argv[1]):
    context = EvaluationContext(user, {"org": org} if org else {})
    api.get_client().get_boolean_value("shop.button", False, context)
    api.get_client().get_string_value("shop.button.variant", "", context)
records = [each.log_record for each in exporter.get_finished_logs()]
print(json.dumps([[record.event_name, dict(record.attributes)] for record in records]))
"""
IN_NODE_JS = """
import { InMemoryLogRecordExporter, LoggerProvider, SimpleLogRecordProcessor } from "@opentelemetry/sdk-logs";
import { OneValueProvider } from "onevalue-provider";

const exporter = new InMemoryLogRecordExporter();
logs.setGlobalLoggerProvider(new LoggerProvider({ processors: [new SimpleLogRecordProcessor({ exporter })] }));
await OpenFeature.setProviderAndWait(new OneValueProvider());
for (const [targetingKey, org] of JSON.parse(process.argv[2])) {
  const context = org ? { targetingKey, org } : { targetingKey };
  await OpenFeature.getClient().getBooleanValue("shop.button", false, context);
  await OpenFeature.getClient().getStringValue("shop.button.variant", "", context);
}
console.log(JSON.stringify(exporter.getFinishedLogRecords().map((record) => [record.eventName, record.attributes])));
"""


def hook_in(guide):
    [code] = [block.code for block in blocks_of(f"docs/guides/{guide}") if '"experiments"' in block.code]
    return code


def command_for(language, directory):
    if language == "python":
        return [sys.executable, "-c", hook_in("python-client.md") + IN_PYTHON]
    link_packages(directory / "node_modules")
    (directory / "hook.mjs").write_text(hook_in("node.md") + IN_NODE_JS)
    return ["node", "hook.mjs"]


@pytest.mark.parametrize("language", ["python", "nodejs"])
def test_each_evaluation_of_a_variant_is_an_event_with_its_label(language, tmp_path):
    command = [*command_for(language, tmp_path), json.dumps([*LABELS])]
    with closing(NodeProcess("n", reserve_address(), tmp_path, forked=True)) as node:
        start_all([node], TIME_MAX_S)
        assert node.request("PUT", "/v1/value", DOCUMENT).status == 200
        environ = environment(tmp_path) | {"ONEVALUE_URL": node.url}
        output = subprocess.check_output(command, cwd=tmp_path, env=environ, timeout=TIME_MAX_S)
    events = [(name, *(attributes[field] for field in FIELDS)) for name, attributes in json.loads(output)]
    assert events == [(EVENT, "shop.button.variant", *context, label) for context, label in LABELS.items()]
