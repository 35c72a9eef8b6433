"""`make package`: check that the npm package installs outside the clone, and works from ESM and CommonJS.

With `--all`, also build and run the guide's Next.js application, which checks the package's types too.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
from contextlib import closing
from pathlib import Path
from urllib.request import urlopen

from build_provider import CLONE, npm, pack
from check_package import running_node

from onevalue import Nodes
from tests.lab.processes import Process
from tests.support.waiting import until
from tools.loopback import reserve_address

TIME_MAX_S = 600
NEXT_PACKAGES = ("next@16", "react@19", "react-dom@19", "typescript@5", "@types/react@19", "@types/node@20")
NEXT_FILES = {
    "next.config.mjs": 'export default { output: "standalone" };',
    "app/layout.tsx": "export default (props: React.PropsWithChildren) => <html><body>{props.children}</body></html>;",
}
IMPORTS = {"mjs": 'import {{ {} }} from "{}";', "cjs": 'const {{ {} }} = require("{}");'}
SCRIPT = """
OpenFeature.setProviderAndWait(new OneValueProvider())
  .then(() => OpenFeature.getClient().getBooleanValue("shop.checkout", false))
  .then((isOpen) => console.log(String(isOpen)));
"""


def check_scripts(project: Path, environ: dict[str, str]) -> None:
    for suffix, line in IMPORTS.items():
        sdk = line.format("OpenFeature", "@openfeature/server-sdk")
        script = project / f"script.{suffix}"
        script.write_text(sdk + line.format("OneValueProvider", "onevalue-provider") + SCRIPT, encoding="utf-8")
        output = subprocess.check_output(["node", script], env=environ, text=True, timeout=TIME_MAX_S)
        if output != "true\n":
            sys.exit(f"{script.name} printed {output!r} instead of the flag")
    print("onevalue-provider works from ESM and CommonJS")


def check_next(project: Path, environ: dict[str, str], nodes: Nodes) -> None:
    guide = (CLONE / "docs/guides/node.md").read_text(encoding="utf-8")
    files = NEXT_FILES | dict(re.findall(r"```tsx?\n// (\S+)\n(.*?)```", guide, re.DOTALL))
    (project / "app").mkdir()
    for name, code in files.items():
        (project / name).write_text(code, encoding="utf-8")
    npm("install", "--ignore-scripts", *NEXT_PACKAGES, cwd=project)
    host = reserve_address()
    environ = environ | {"NEXT_TELEMETRY_DISABLED": "1", "HOSTNAME": host, "PORT": "3000"}
    subprocess.run(["node_modules/.bin/next", "build"], cwd=project, env=environ, check=True, timeout=TIME_MAX_S)

    def page() -> bytes:
        with urlopen(f"http://{host}:3000/", timeout=30) as response:
            return bytes(response.read())

    with closing(Process("next", ["node", ".next/standalone/server.js"], environ, project)):
        until(lambda: b"Checkout is open" in page(), 60, "Next.js reads the flag")
        nodes.patch({"shop": {"checkout": False}})
        until(lambda: b"Checkout is closed" in page(), 60, "Next.js follows the flag")
    print("onevalue-provider works in a standalone build of Next.js")


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        project = Path(directory)
        (project / "package.json").write_text(json.dumps({"private": True}), encoding="utf-8")
        npm("install", pack(project), "@openfeature/server-sdk", cwd=project)
        with running_node(Path(sys.executable), project) as url:
            nodes = Nodes([url])
            nodes.set({"shop": {"checkout": True}})
            environ = {**os.environ, "ONEVALUE_URL": url, "CACHE_DIRECTORY": directory}
            check_scripts(project, environ)
            if "--all" in sys.argv:
                check_next(project, environ, nodes)


if __name__ == "__main__":
    main()
