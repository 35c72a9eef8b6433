"""Bound the work of a targeting rule, and the size of its results, without running it.

Rules are programs that run in other teams' processes: Node.js's provider evaluates their constant parts when it loads a
document. A timer is not enough even in the node, because it cannot interrupt one operation in C.

The rule is interpreted abstractly. Each value is replaced by upper bounds on its dimensions (`Shape`), every branch is
taken, and a loop multiplies the work of its body. Where evaluators differ, the most expensive one counts. The analysis
takes time in proportion to the length of the rule, however long the rule would run.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from onevalue.common.scheduling.work_budget import check_budget
from onevalue.document.values import Value

STEPS_MAX = 1_000_000
"""Maximum work of one rule. A step is about the work of evaluating one literal. A flag that exceeds it is invalid."""

RESULT_SIZE_MAX = 4 * 1024 * 1024
"""Maximum `Shape.size` of a rule's result, and of the arguments of one operator. A flag that exceeds it is invalid."""

REDUCE_DEPTH_MAX = 2
"""Maximum number of `reduce` loops inside each other. Each level triples the analysis.

A flag that exceeds it is invalid.
"""

LOOPS = ("map", "filter", "reduce", "all", "some", "none")
LOOP_STEPS = 400  # Node.js compiles the body of each loop separately

_VALUE_SIZE = 32  # bytes that a value takes besides its characters or elements, and at least the digits of a number
_SIZE_PER_STEP = 16
_OPERATOR_STEPS = 8
_PARSING_STEPS = 150  # of `fractional` and `sem_ver`
_PAIRS_PER_STEP = 4096  # pairs of characters in a naive substring search, or of digits in a multiplication
_INFINITE = 1 << 200


class Shape(NamedTuple):
    """Upper bounds on the dimensions of a value.

    Attributes:
        size: its bytes. A part that occurs twice counts twice, since comparing or printing visits it twice.
        length: its elements, or its characters, over which Node.js can loop too.
        part_size: the size of anything inside it.
        part_length: the length of anything inside it.
    """

    size: int
    length: int
    part_size: int
    part_length: int

    @property
    def part(self) -> Shape:
        return Shape(self.part_size, self.part_length, self.part_size, self.part_length)


CONTEXT = Shape(size=2048, length=50, part_size=128, part_length=50)
"""What a program is assumed to pass as an attribute. A larger one costs only the programs that evaluate the flag."""

NO_CONTEXT = _SCALAR = Shape(_VALUE_SIZE, 0, _VALUE_SIZE, 0)


class _Estimate(NamedTuple):
    steps: int
    result: Shape


class _Scope(NamedTuple):
    """What `var` can read.

    Attributes:
        data: the context, or inside a loop the current element.
        outer: what Node.js reaches with "../". None outside loops.
        accumulator: None unless the innermost loop is a `reduce`.
    """

    data: Shape
    outer: Shape | None = None
    accumulator: Shape | None = None
    reduce_depth: int = 0


class Estimator:
    """Estimates rules whose operators and references exist, given the document's `$evaluators` and a context."""

    def __init__(self, shared: Mapping[str, Value], context: Shape) -> None:
        self._shared = shared
        self._context = context
        self._cache: dict[tuple[str, _Scope], _Estimate] = {}

    def steps(self, rule: Value) -> int:
        """Return a bound on a rule's work. It exceeds STEPS_MAX if a result may exceed RESULT_SIZE_MAX."""
        steps, result = self._estimate(rule, _Scope(self._context))
        return steps + _reading_steps(result)

    def _estimate(self, rule: Value, scope: _Scope) -> _Estimate:
        check_budget()
        if isinstance(rule, str):
            return _Estimate(1 + len(rule) // _SIZE_PER_STEP, _string(len(rule)))
        if isinstance(rule, list):
            steps, elements = self._each(rule, scope)
            return _Estimate(steps + 1, _list_of(elements))
        if not isinstance(rule, dict) or not rule:
            return _Estimate(1, _SCALAR)
        [(name, given)] = rule.items()
        if name == "$ref":
            return self._shared_rule(str(given), scope)
        arguments = given if isinstance(given, list) else [given]
        if name in LOOPS:
            steps, result = self._loop(name, arguments, scope)
        elif name == "var":
            steps, result = self._var(arguments, scope)
        else:
            steps, shapes = self._each(arguments, scope)
            steps += _own_steps(name, shapes)
            result = _result_of(name, shapes)
        return _Estimate(steps + _OPERATOR_STEPS, result)

    def _each(self, rules: Sequence[Value], scope: _Scope) -> tuple[int, list[Shape]]:
        estimates = [self._estimate(rule, scope) for rule in rules]
        return sum(estimate.steps for estimate in estimates), [estimate.result for estimate in estimates]

    def _var(self, arguments: Sequence[Value], scope: _Scope) -> _Estimate:
        steps, shapes = self._each(arguments, scope)
        key = arguments[0] if arguments else ""
        found = self._variable(key, scope)
        if isinstance(key, dict | list):  # Node.js takes a default from a computed key that is a list
            return _Estimate(steps + _reading_steps(shapes[0]), _any_of([found, *shapes, shapes[0].part]))
        return _Estimate(steps + len(str(key)), _any_of([found, *shapes[1:]]))

    def _variable(self, key: Value, scope: _Scope) -> Shape:
        if scope.outer is None:
            return self._context
        is_name = isinstance(key, str | int) and key != "" and "../" not in str(key)
        if scope.accumulator is not None:
            # Python's evaluator reuses the object that holds both variables, so that object could contain itself.
            return self._in_reduce(str(key), scope.accumulator, scope.data) if is_name else _anything_of(_INFINITE)
        if key == "":
            return scope.data
        if is_name:
            return _any_of([scope.data.part, self._context])  # Go looks a name up in the context too
        return _any_of([scope.data, scope.outer, scope.outer.part])

    def _in_reduce(self, name: str, accumulator: Shape, current: Shape) -> Shape:
        if name == "accumulator":
            return accumulator
        if name == "current":
            return current
        if name.startswith("current."):
            return current.part
        return _any_of([accumulator, current, current.part, self._context])

    def _loop(self, name: str, arguments: Sequence[Value], scope: _Scope) -> _Estimate:
        source, body, initial = [*arguments, None, None, None][:3]
        steps, items = self._estimate(source, scope)
        enclosing = [items, scope.data, scope.outer or _SCALAR, scope.accumulator or _SCALAR]
        inner = _Scope(items.part, _list_of(enclosing), None, scope.reduce_depth)
        rounds = max(items.length, 1)  # Node.js folds the constants of a body that never runs
        start = self._estimate(initial, scope)
        steps += start.steps + self._each(arguments[3:], scope)[0]
        if name == "reduce":
            body_steps, result = self._reduce(body, start, rounds, inner)
        else:
            body_steps, element = self._estimate(body, inner)
            result = _result_of_loop(name, items, element)
        return _Estimate(steps + LOOP_STEPS + rounds * (body_steps + _OPERATOR_STEPS), result)

    def _reduce(self, body: Value, start: _Estimate, rounds: int, scope: _Scope) -> _Estimate:
        """Return the steps of the last round, and the accumulator after it."""
        if scope.reduce_depth >= REDUCE_DEPTH_MAX:
            return _Estimate(_INFINITE, _SCALAR)

        def round_with(accumulator_size: int) -> _Estimate:
            accumulator = _anything_of(accumulator_size)
            return self._estimate(body, scope._replace(accumulator=accumulator, reduce_depth=scope.reduce_depth + 1))

        # Python's evaluator takes the initial value unevaluated. Without one, Node.js takes the first element.
        size = max(start.result.size, start.steps * 2 * _VALUE_SIZE, scope.data.size)
        size = max(size, round_with(size).result.size)
        # Sizes are built from sums, products and maxima, so a round adds the most to a huge accumulator. If the body
        # keeps two copies of it, as in [accumulator, accumulator], that growth is huge too.
        huge = size << 32
        growth = max(0, round_with(huge).result.size - huge)
        size += rounds * growth
        result = _anything_of(size)
        return _Estimate(round_with(size).steps + _reading_steps(result), result)

    def _shared_rule(self, name: str, scope: _Scope) -> _Estimate:
        if scope.outer is not None:  # round up, or each of thousands of references could need its own analysis
            accumulator = scope.accumulator and _anything_of(_INFINITE)
            scope = _Scope(_rounded_up(scope.data), _anything_of(_INFINITE), accumulator, scope.reduce_depth)
        if (name, scope) not in self._cache:
            self._cache[name, scope] = self._estimate(self._shared[name], scope)
        return self._cache[name, scope]


def _own_steps(name: str, arguments: Sequence[Shape]) -> int:
    """Return the work of an operator, given its evaluated arguments."""
    if name in {"if", "?:", "and", "or", "!", "!!"}:
        return 0
    together = _list_of(arguments)
    steps = _reading_steps(together)
    if name in {"fractional", "sem_ver"}:
        return steps + _PARSING_STEPS
    if name in {"missing", "missing_some", "log"}:  # these run an evaluator's own code for each element
        return steps * _OPERATOR_STEPS
    if name == "in" and arguments[1:]:
        return steps + arguments[0].size * arguments[1].length // _PAIRS_PER_STEP
    if name in {"*", "/", "%"}:  # Python's integers have any number of digits
        return steps + (together.size // 4) ** 2 // _PAIRS_PER_STEP
    return steps


def _result_of(name: str, arguments: Sequence[Shape]) -> Shape:
    if name in {"if", "?:"}:
        otherwise = arguments[-1:] if len(arguments) % 2 else []
        return _any_of([*arguments[1::2], *otherwise])
    if name in {"and", "or", "log"}:
        return _any_of(arguments)
    if name in {"cat", "substr", "*"}:
        return _string(sum(argument.size for argument in arguments))
    if name in {"+", "-", "/", "%", "min", "max"}:
        return _string(_any_of(arguments).size - _VALUE_SIZE + 1)
    if name in {"merge", "missing", "missing_some", "fractional"}:
        return _rearranged(name, arguments)
    return _SCALAR


def _rearranged(name: str, arguments: Sequence[Shape]) -> Shape:
    """Return the result of an operator that picks or joins its arguments and their elements."""
    together = _list_of(arguments)
    if name == "fractional":
        return _any_of([argument.part for argument in arguments])
    if len(arguments) == 1:  # Node.js and Java then flatten one more level
        return together._replace(length=together.size // _VALUE_SIZE)
    return together._replace(length=sum(max(argument.length, 1) for argument in arguments))


def _result_of_loop(name: str, items: Shape, element: Shape) -> Shape:
    if name == "map":
        single = _list_of([element])
        return single._replace(size=_VALUE_SIZE + items.length * element.size, length=items.length)
    return items if name == "filter" else _SCALAR


def _reading_steps(shape: Shape) -> int:
    """Return the work of copying, comparing or printing a value."""
    if shape.size > RESULT_SIZE_MAX:
        return _INFINITE
    return shape.size // _SIZE_PER_STEP


def _string(length: int) -> Shape:
    return Shape(_VALUE_SIZE + length, length, _VALUE_SIZE + 1, 1)


def _anything_of(size: int) -> Shape:
    return Shape(size, size, size, size)


def _any_of(shapes: Sequence[Shape]) -> Shape:
    if not shapes:
        return _SCALAR
    return Shape(*map(max, zip(*shapes, strict=True)))


def _list_of(elements: Sequence[Shape]) -> Shape:
    largest = _any_of(elements)
    size = _VALUE_SIZE + sum(element.size for element in elements)
    return Shape(size, len(elements), largest.size, max(largest.length, largest.part_length))


def _rounded_up(shape: Shape) -> Shape:
    size = _power_of_4(shape.size)
    length = _power_of_4(max(shape.length, shape.part_length))
    return Shape(size, length, size, length)


def _power_of_4(number: int) -> int:
    if number > RESULT_SIZE_MAX:
        return _INFINITE
    return 1 << 2 * ((number.bit_length() + 1) // 2)
