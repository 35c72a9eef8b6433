"""How to install the packages that only some options need."""

import sys

INSTALL_ALL = (
    "Install the packages of --ofrep and --schema: "
    f"{sys.executable} -m pip install 'openfeature-flagd-core>=2,<3' 'jsonschema-rs>=0.60'"
)
"""Names the running interpreter, since pipx, the service and a clone each have their own."""
