"""Make a test run independent of the user's environment. Importing this module applies the settings."""

import os
import time

from hypothesis import HealthCheck, settings

for name in [*os.environ]:
    if name.startswith("ONEVALUE_") and name != "ONEVALUE_CACHE_DIR":  # tests/__init__.py has set that
        del os.environ[name]
os.environ["TZ"] = "UTC"
time.tzset()

# The parent is explicit because Hypothesis has other defaults when CI is set. The duration of an example depends on
# the machine's load, so it must not fail a test. tests/support/seeds.py chooses the seed.
settings.register_profile(
    "onevalue",
    settings.get_profile("default"),
    database=None,
    deadline=None,
    print_blob=True,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("onevalue")
