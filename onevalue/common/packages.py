"""Installation instructions for optional dependencies."""

import sys

INSTALL_ALL = (
    "Install the packages of --ofrep and --schema: "
    f"{sys.executable} -m pip install 'openfeature-flagd-core>=2,<3' 'jsonschema-rs>=0.60'"
)
"""The install hint. It names the running interpreter, since pipx, the service and a clone each have their own."""
