"""Trace and count each evaluation of a flag."""

from openfeature import api
from openfeature.contrib.hook.opentelemetry import TracingHook
from openfeature.evaluation_context import EvaluationContext
from openfeature.flag_evaluation import FlagEvaluationDetails, FlagValueType
from openfeature.hook import Hook, HookContext, HookHints
from opentelemetry import metrics, trace
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import ConsoleMetricExporter, PeriodicExportingMetricReader
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import ConsoleSpanExporter, SimpleSpanProcessor

from onevalue.openfeature import Provider

# In production, use your own exporters instead of these two.
tracing = TracerProvider()
tracing.add_span_processor(SimpleSpanProcessor(ConsoleSpanExporter()))
trace.set_tracer_provider(tracing)
metrics.set_meter_provider(MeterProvider([PeriodicExportingMetricReader(ConsoleMetricExporter())]))

evaluations = metrics.get_meter("shop").create_counter("feature_flag.evaluations")


class CountingHook(Hook):
    def finally_after(
        self, hook_context: HookContext, details: FlagEvaluationDetails[FlagValueType], hints: HookHints
    ) -> None:
        result = details.error_code.value if details.error_code else details.variant or "default"
        evaluations.add(1, {"feature_flag.key": details.flag_key, "feature_flag.result.variant": result})


api.add_hooks([TracingHook(), CountingHook()])
api.set_provider_and_wait(Provider())
flags = api.get_client()

with trace.get_tracer("shop").start_as_current_span("request"):
    for user in ("ann", "bob", "eve"):
        flags.get_boolean_value("shop.nav", False, EvaluationContext(user))
