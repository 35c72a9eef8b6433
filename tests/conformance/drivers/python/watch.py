"""The conformance driver for `onevalue.watch()`."""

from functools import partial

from protocol import evaluate_with, serve

import onevalue

flags = onevalue.watch()
serve(partial(evaluate_with, flags))
