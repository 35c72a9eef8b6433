"""The reverse proxies and upstreams that end-to-end tests use."""

import shutil

from tests.lab.namespaces import PATH

NGINX = shutil.which("nginx", path=PATH)
KINDS_OF_UPSTREAMS = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
