"""The page in Chromium, with 400 and with 5,000 flags."""

import shutil
import statistics
from contextlib import ExitStack, closing
from pathlib import Path

from tests.lab.http_client import HTTP_PORT
from tests.support.browser.chromium import Browser
from tools.bench.capacity import FLAG, GROUP, Workload, create_flags
from tools.bench.processes import Server, cluster
from tools.bench.tables import table

FLAG_COUNTS = (400, 5000)
STEPS = ("first load, until flags are drawn", "until the search covers all flags", "a switch, until it is confirmed")

UNTIL = """
const until = (check) => new Promise((done) => {
  const poll = () => (check() ? done(performance.now()) : requestAnimationFrame(poll));
  poll();
});
const find = (selector) => document.querySelector(selector);
"""
TIME_THE_LOAD = f"""{{ {UNTIL}
window.loaded = Promise.all([
  until(() => find(".key")),
  until(() => / off/.test(find("#switches-count")?.textContent)),
]); }}
"""
TIME_A_SWITCH = f"""{UNTIL}
const control = find("[data-path='.{GROUP}.{FLAG}'] [role=switch]");
const before = control.ariaChecked;
const start = performance.now();
control.click();
until(() => find("#change").open && find("#change-go").ariaDisabled !== "true")
  .then(() => find("#change-go").click())
  .then(() => until(() => control.ariaChecked !== before && find(".receipt")))
  .then((end) => arguments[0](end - start));
"""


def page(directory: Path, *, quick: bool) -> str:
    """Loading the page and throwing a switch, with 400 and with 5,000 flags. Needs chromium and chromedriver."""
    if not shutil.which("chromedriver"):
        return ""
    with ExitStack() as stack:
        nodes = [stack.enter_context(cluster(1, directory))[0] for _ in FLAG_COUNTS]
        for node, count in zip(nodes, FLAG_COUNTS, strict=True):
            create_flags(node, Workload(count), batch_size=10)
        browser = stack.enter_context(closing(Browser(directory / "browser")))
        browser.driver.execute_cdp_cmd("Page.addScriptToEvaluateOnNewDocument", {"source": TIME_THE_LOAD})
        rounds = [[_visit(browser, node) for node in nodes] for _ in range(3 if quick else 5)]
    rows = []
    for index, step in enumerate(STEPS):
        few_ms, many_ms = (statistics.median(visit[index] for visit in visits) for visits in zip(*rounds, strict=True))
        rows.append((step, few_ms, many_ms, many_ms / few_ms))
    return table(("The web UI, ms", "400 flags", "5,000 flags", "Ratio"), rows)


def _visit(browser: Browser, node: Server) -> list[float]:
    browser.open(f"http://{node.host}:{HTTP_PORT}/", calm=True)
    times_ms = browser.driver.execute_async_script("loaded.then(arguments[0])")
    return [*map(float, times_ms), float(browser.driver.execute_async_script(TIME_A_SWITCH))]
