"""The conformance driver for `onevalue.watch()`."""

from protocol import serve

import onevalue

flags = onevalue.watch()
serve(lambda flag, user, attributes: flags.enabled(flag, user or None, default=None, **attributes))
