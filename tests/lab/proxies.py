"""The reverse proxies and upstreams that end-to-end tests use."""

import os
import shutil

NGINX = shutil.which("nginx", path=f"{os.environ['PATH']}:/usr/sbin")
KINDS_OF_UPSTREAMS = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
