"""A visitor chooses the size of the context, so the work must not be that size times the number of flags."""

from itertools import product

from openfeature.evaluation_context import EvaluationContext
from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.flagd_and_ofrep.evaluation import Flag, evaluate_all
from onevalue.flags.export.exported_document import export
from tests.support.flags.examples import on_for


class CountedElement:
    read_count = 0

    def __repr__(self):
        self.read_count += 1
        return "element"


def flags_listing(name):
    document = {"is": on_for(org=[name]), "is_not": on_for(rules={"r": {"org": {"not": [name]}}})}
    return [Flag(flag, {}) for flag in export(document).flags.values()]


class LargeContextTests(SynchronousTestCase):
    def test_a_list_or_an_object_is_read_once_for_all_flags(self):
        flags = [flag for number in range(30) for flag in flags_listing(number)]
        element = CountedElement()
        for org in ([element], {"id": element}, [{"id": element}]):
            element.read_count = 0
            evaluate_all(flags, EvaluationContext("ann", {"org": org}))
            assert element.read_count == 1

    def test_results_are_those_of_single_checks(self):
        names = ["acme", "1", "1.0", 1, 2.5, True, "false"]
        for name, element in product(names, [*names, 1.0, False, None, "", [], ["acme"], {"acme": True}]):
            flags = flags_listing(name)
            for org in (element, ["other", 7.5, element]):
                user = EvaluationContext("ann", {"org": org})
                assert evaluate_all(flags, user) == [flag.evaluate(user) for flag in flags], (name, org)
