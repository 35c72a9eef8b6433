"""`make pictures`: screenshot the live page of real nodes in each state, in light, dark and phone layouts.

`make pictures ARGS="single large"` selects scenes. Screenshots go to /tmp/onevalue-pictures. In `crowd`, one process
fakes 200 hosts. `make picture` records the animation in README.md, and `make pictures ARGS=guide` takes the
screenshots of docs/guides/web-ui.md. Needs the Debian packages `chromium` and `chromium-driver`.
"""

import io
import json
import os
import resource
import sys
import tempfile
import time
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlencode
from urllib.request import Request, urlopen

from PIL import Image

from tests.support.web.whole_writes import on_purpose

sys.path.insert(0, str(Path(__file__).parents[1]))
from onevalue.cli.inputs.sources import value_from
from onevalue.document.paths import patch_at, path_of
from tests.lab.nodes import NodeProcess
from tests.lab.processes import BaseProcess, Process, environment
from tests.support.browser.chromium import Browser
from tests.support.waiting import until
from tools.example_flags import FLAG_PATCHES, flags_of_three_teams

OUT = Path(tempfile.gettempdir()) / "onevalue-pictures"
FILM = Path(__file__).parents[1] / "docs" / "live-page.webp"
GUIDE_PICTURES = Path(__file__).parents[1] / "docs" / "screenshots"
GUIDE_WIDTH = 760
FILM_SIZE = (1360, 820)
HOLD_MS = 2500
WAIT_MAX_S = 60.0
SEEDS = ("127.3.0.1", "127.3.0.2", "127.3.0.3")
SETTLE_S = 1.5
LAYOUTS = {"light": (1280, False), "dark": (1280, True), "phone": (390, False), "phone-dark": (390, True)}
WRITE, READ = "write-token-of-pictures", "read-token-of-pictures"
EXAMPLE = Path(__file__).with_name("example")
SCHEMA = ("--schema", str(EXAMPLE / "schema.yaml"))
SHOP = value_from(str(EXAMPLE / "settings.yaml"))
PATCHES = (
    ({"shop": {"limits": {"api_rps": 1200}}}, "ci", "PR 409", None),
    ({"search": {"spellcheck": False}}, "tom", "INC-398: slow queries", None),
    ({"payments": {"payouts": False}}, "ann", "INC-411: bank outage", 3600),
)
CHECKOUT = "[data-path='.shop.checkout'] [role=switch]"
LARGE = {
    "flags": {f"feature_{n:03}": {"on": n % 3 == 0, "percent": n % 101, "owner": f"team-{n % 7}"} for n in range(900)},
    "limits": {"api": {"burst": 2400, "per_second": 800}, "login": {"burst": 40, "per_second": 5}},
    "primary_db": "10.20.0.7:5432",
}


def wait_until(check: Callable[[], bool], what: str) -> None:
    until(check, WAIT_MAX_S, what)


class Cluster:
    """Nodes on separate loopback addresses, starting at 127.3.0.1."""

    def __init__(self, directory: Path, *options: str) -> None:
        self.directory = directory
        self.options = options
        self.nodes: dict[int, BaseProcess] = {}

    def url(self, number: int) -> str:
        return f"http://127.3.0.{number}:8080/"

    def start(self, *numbers: int, join: tuple[str, ...] = SEEDS, ready: bool = True) -> None:
        """Start these nodes, and wait until they are ready or, if `ready` is false, until they respond."""
        for number in numbers:
            node = NodeProcess(f"web-{number}", f"127.3.0.{number}", self.directory, join, self.options)
            node.has_log_file = False  # a scene limits the size of its files
            self.nodes[number] = node.spawn()
        path = "readyz" if ready else "healthz"
        for number in numbers:
            wait_until(lambda n=number: urlopen(self.url(n) + path, timeout=1).status == 200, f"web-{number} is up")

    def write(self, value: object, author: str = "", message: str = "", number: int = 1) -> None:
        self.request("PUT", "v1/value", value, author, message, number)

    def open_shop(self) -> None:
        """Write the example's settings, and a few changes to them."""
        self.write(SHOP, "ci", "PR 402")
        for patch, author, message, for_s in PATCHES:
            self.request("PATCH", "v1/value" + (f"?for={for_s}" if for_s else ""), patch, author, message)

    def request(
        self, method: str, path: str, body: object, author: str = "", message: str = "", number: int = 1
    ) -> bytes:
        about = urlencode({"author": author, "message": message})
        headers = {"Authorization": f"Bearer {WRITE}", "Content-Type": "application/json"}
        url = f"{self.url(number)}{path}{'&' if '?' in path else '?'}{about}"
        headers = on_purpose(method, url, headers)
        with urlopen(Request(url, json.dumps(body).encode(), headers, method=method), timeout=10) as response:
            return response.read()

    def kill(self, *numbers: int) -> None:
        for number in numbers:
            self.nodes.pop(number).close()


class Camera:
    """Takes screenshots of the page in each layout."""

    def __init__(self, browser: Browser) -> None:
        self.browser = browser

    def shows(self, words: str) -> Callable[[], bool]:
        """Return a predicate that is true when the page contains `words`."""
        return lambda: words in str(self.browser.script("return document.body.innerText"))

    def shoot(self, name: str, url: str, words: str, script: str = "", *, is_whole: bool = False) -> None:
        """Open the page, wait for `words`, run a script, and take screenshots of the window or the whole page."""
        for look, (width, dark) in LAYOUTS.items():
            self.browser.open(url, width, dark=dark, touch=look.startswith("phone"))
            wait_until(self.shows(words), f"{name}: {words}")
            if script:
                self.browser.script(script)
            time.sleep(SETTLE_S)
            if is_whole:
                height = self.browser.script("return document.documentElement.scrollHeight")
                size = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": look.startswith("phone")}
                self.browser.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", size)
            self._save(f"{name}-{look}")

    def shoot_current(self, name: str) -> None:
        """Take screenshots of the open page without reloading it, for transient states."""
        for look, (width, dark) in LAYOUTS.items():
            self.browser.set_viewport(width, dark=dark, touch=look.startswith("phone"))
            self._save(f"{name}-{look}")

    def shoot_for_guide(self, name: str, url: str, words: str, script: str, selector: str) -> None:
        """Open the page, wait for `words`, run a script, and save one element as a picture of the manual."""
        self.browser.open(url, GUIDE_WIDTH)
        wait_until(self.shows(words), f"{name}: {words}")
        self.browser.script(script)
        time.sleep(SETTLE_S)
        element = self.browser.driver.find_element("css selector", selector)
        self.browser.driver.execute_script("arguments[0].scrollIntoView({block: 'center'})", element)
        path = GUIDE_PICTURES / f"{name}.webp"
        Image.open(io.BytesIO(element.screenshot_as_png)).save(path, lossless=True, quality=100)
        print(path, flush=True)

    def _save(self, name: str) -> None:
        self.browser.driver.get_screenshot_as_file(str(OUT / f"{name}.png"))
        print(OUT / f"{name}.png", flush=True)


def click(selector: str) -> str:
    """Return a script that clicks an element."""
    return f"document.querySelector({json.dumps(selector)}).click();"


def fill(selector: str, text: str) -> str:
    """Return a script that replaces the text in a field."""
    field = f"document.querySelector({json.dumps(selector)})"
    event = "new Event('input', {bubbles: true})"
    return f"{field}.focus(); {field}.value = {json.dumps(text)}; {field}.dispatchEvent({event});"


def healthy(cluster: Cluster, camera: Camera) -> None:
    """A healthy cluster: the keys, one key, the history, and the dialogs."""
    cluster.options += SCHEMA
    cluster.start(1, 2, 3)
    cluster.open_shop()
    url = cluster.url(1)
    camera.shoot("healthy", url, "login_rps")
    camera.shoot("invalid", f"{url}?q=limits", "login_rps", fill("[data-path='.shop.limits.api_rps'] input", "9000"))
    camera.shoot("key", f"{url}?key=.payments.payouts", "at web-1")
    camera.shoot("history", f"{url}?view=history", "at web-1")
    camera.shoot("json", f"{url}?view=json", "Changed")
    camera.shoot("confirm", f"{url}?key=.shop.checkout", "place orders", click(CHECKOUT))
    camera.shoot("rules", f"{url}?key=.shop.one_click", "saved card", click("#key-edit"))
    camera.shoot("add", url, "login_rps", click("#add"))
    camera.shoot("undo", url, "INC-411", click("#history button"))
    camera.shoot("edit", url, "INC-411", click("#edit"))
    camera.browser.open(url)
    turn_off_checkout(camera, lambda _: None)
    camera.shoot_current("saved")


def flags(cluster: Cluster, camera: Camera) -> None:
    """Four hundred flags of three teams: the list, the form for a new flag, and each kind of flag."""
    cluster.start(1, join=())
    cluster.write(flags_of_three_teams(), "ci", "PR 402")
    for path, patch, author, message, for_s in FLAG_PATCHES:
        query = f"?for={for_s}" if for_s else ""
        cluster.request("PATCH", f"v1/value{query}", patch_at(path_of(path), patch), author, message)
    url = cluster.url(1)
    camera.shoot("flags", url, "nobody yet")
    camera.shoot("flags-filtered", f"{url}?state=partly&sort=owner", "No owner")
    form = fill("#new-name", "gift cards") + click("#new-who [value=segments]") + click("#new-segments input")
    camera.shoot("new-flag", url, "nobody yet", click("#add-flag") + form)
    camera.shoot("flag", f"{url}?key=.shop.new_menu", "Turned off", fill("#check-user", "globex"), is_whole=True)
    camera.shoot("percent", f"{url}?key=.shop.new_menu", "Turned off", click("#percent-steps :last-child"))
    camera.shoot("variants", f"{url}?key=.search.ranking", "at web-1", fill("#check-user", "acme"))
    camera.shoot("rules", f"{url}?key=.shop.scanner", "or later", fill("#check [name=os]", "ios"), is_whole=True)
    camera.shoot("rule", f"{url}?key=.shop.scanner", "or later", click(".rule button"))
    camera.shoot("exceptions", f"{url}?key=.shop.upload_mb", "Everyone else", fill("#check-user", "acme"))
    camera.shoot("segment", f"{url}?key=.segments.staff", "at web-1")


def guide(cluster: Cluster, camera: Camera) -> None:
    """The form for a new flag, a flag's audience, and the form for a rule."""
    cluster.start(1, join=())
    audience = {"percent": 10, "segments": ["staff"]}
    nav = {"enabled": True, "enabled_for": audience, "disabled_for": {"users": ["globex"]}}
    germany = {"plan": "pro", "country": "DE", "percent": 5}
    cart = {"enabled": True, "enabled_for": {"rules": {"germany": germany}}}
    cluster.write({"shop": {"nav": nav, "cart": cart}, "segments": {"staff": {"users": ["ann", "bob"]}}})
    cluster.request("PATCH", "v1/value?for=86400", patch_at(path_of(".shop.nav.enabled_for.users"), {"acme": True}))
    url = cluster.url(1)
    form = click("#add-flag") + fill("#new-name", "gift_cards")
    form += click("#new-who [value=segments]") + click("#new-segments input")
    camera.shoot_for_guide("new-flag", url, "cart", form, "#change")
    camera.shoot_for_guide("audience", f"{url}?key=.shop.nav", "globex", "", "#flag")
    rule = click(".rule button") + fill("#change .portion [name=percent]", "10%")
    camera.shoot_for_guide("rule", f"{url}?key=.shop.cart", "germany", rule, "#change")


def turn_off_checkout(camera: Camera, shoot: Callable[[int], None]) -> None:
    """Flip the kill switch on the open page. `shoot` is called after each step, with how long to show it."""
    wait_until(camera.shows("login_rps"), "the keys are shown")
    camera.browser.script(click(CHECKOUT))
    wait_until(lambda: camera.browser.usable("change-go"), "the change can be confirmed")
    camera.browser.script(fill("#change-author", "ann") + fill("#change-reason", "INC-412: orders are duplicated"))
    camera.browser.script("document.querySelector('#change-for').value = '3600'")
    shoot(HOLD_MS)
    camera.browser.script(click("#change-go"))
    wait_until(camera.shows("Saved on 3 of 3 nodes"), "all hosts have the change")
    time.sleep(SETTLE_S)
    shoot(2 * HOLD_MS)


def suspect(cluster: Cluster, camera: Camera) -> None:
    """A host is suspected, fails and recovers; then this node restarts, is isolated and disconnects."""
    cluster.start(1, 2, 3)
    cluster.open_shop()
    camera.browser.open(cluster.url(1))
    wait_until(camera.shows("3 of 3 nodes in sync."), "all is well")
    cluster.nodes[3].signal("STOP")
    wait_until(camera.shows("may be down"), "web-3 is suspected")
    camera.shoot_current("suspect")
    wait_until(camera.shows("web-3 is down"), "web-3 is down")
    time.sleep(12)
    camera.shoot("down", cluster.url(1), "web-3 has been down")
    cluster.nodes[3].signal("CONT")
    wait_until(camera.shows("3 of 3 nodes in sync."), "web-3 is back")
    cluster.kill(1)
    cluster.start(1)
    camera.shoot("restarted", cluster.url(1), "This node restarted")
    cluster.kill(2, 3)
    camera.shoot("isolated", cluster.url(1), "No other node is reachable")
    camera.browser.open(cluster.url(1))
    wait_until(camera.shows("No other node"), "the page is there")
    cluster.kill(1)
    wait_until(camera.shows("Disconnected"), "the page is disconnected")
    time.sleep(SETTLE_S)
    camera.shoot_current("disconnected")


def learning(cluster: Cluster, camera: Camera) -> None:
    """The node waits to fetch the value from its peers."""
    cluster.options = ("--join-timeout", "600", *cluster.options)
    cluster.start(1, ready=False)
    camera.shoot("learning", cluster.url(1), "is fetching the document")


def single(cluster: Cluster, camera: Camera) -> None:
    """A single node, then with a full disk."""
    cluster.start(1, join=())
    camera.shoot("single", cluster.url(1), "Single node")
    cluster.write(7, "anna", "before the disk was full")
    resource.prlimit(cluster.nodes[1].pid, resource.RLIMIT_FSIZE, (1, 1))
    for _ in range(2):
        try:
            cluster.write(8)
        except OSError:
            time.sleep(0.5)
    camera.shoot("disk", cluster.url(1), "is not writable")


def tokens(cluster: Cluster, camera: Camera) -> None:
    """The page asks for a token, then has a read-only one, and one for some keys."""
    file, key = cluster.directory / "tokens", cluster.directory / "key"
    for path, text in ((file, f"write {WRITE} anna\nread {READ}\n"), (key, b64encode(os.urandom(32)).decode())):
        path.touch(mode=0o600)
        path.write_text(text, encoding="ascii")
    cluster.options += ("--token-file", str(file), "--key-file", str(key), *SCHEMA)
    cluster.start(1, join=())
    cluster.open_shop()
    scoped = json.loads(cluster.request("POST", "v1/tokens", {"name": "storefront", "write": [".shop"]}))["token"]
    camera.shoot("no-token", cluster.url(1), "requires a token")
    for name, token in (("read-only", READ), ("scoped", scoped)):
        camera.shoot(name, cluster.url(1), "requires a token", fill("#gate-token", token) + click("#gate .primary"))


def large(cluster: Cluster, camera: Camera) -> None:
    """A value of 60 KiB, and a search in it."""
    cluster.start(1, join=())
    cluster.write(LARGE, "tom", "all flags")
    cluster.write(LARGE | {"primary_db": "10.20.0.8:5432"}, "anna", "INC-413: the other database")
    camera.shoot("large", cluster.url(1), "feature_000")
    camera.shoot("search", cluster.url(1), "feature_000", fill("#search", "feature_02"))


def rollout(cluster: Cluster, camera: Camera) -> None:
    """A conflict, a rollout on two of five hosts, and a failed program."""
    cluster.options += SCHEMA
    cluster.start(*range(1, 6))
    cluster.open_shop()
    time.sleep(SETTLE_S)
    for number, (author, rps) in enumerate((("ann", 100), ("tom", 2000)), 1):  # each while all others are down
        cluster.kill(*cluster.nodes)
        cluster.start(number)
        cluster.request("PATCH", "v1/value", {"shop": {"limits": {"api_rps": rps}}}, author, number=number)
    cluster.start(1, 3, 4, 5)
    wait_until(lambda: b'"lost": [{' in cluster.request("GET", "v1/status", None), "the writes are merged")
    new = json.loads(cluster.request("GET", "v1/value.json", None))
    new["search"]["release"] = "v2.0.0"
    cluster.request("PUT", "v1/rollout", {"id": "r1", "on": ["web-2", "web-4"], "next": new}, "ci", "PR 413")
    camera.shoot("rollout", cluster.url(1), "have the new value")
    camera.shoot("roll-back", cluster.url(1), "have the new value", click("#roll-back"))
    cluster.request("DELETE", "v1/rollout", None, "anna", "the new search is slow")
    etag = urlopen(f"{cluster.url(3)}v1/value.json", timeout=10).headers["ETag"]
    report = {"etag": etag, "ok": False, "reason": "./apply.sh failed with status 1: no database at 10.20.0.7:5432"}
    cluster.request("POST", "v1/applied", report, number=3)
    camera.shoot("failed", cluster.url(1), "program failed")


def fourteen(cluster: Cluster, camera: Camera) -> None:
    """Fourteen hosts, two of them down."""
    cluster.start(*range(1, 15))
    cluster.write(SHOP, "tom", "open the shop again")
    cluster.kill(5, 11)
    camera.shoot("fourteen", cluster.url(1), "2 nodes are down")


def crowd(cluster: Cluster, camera: Camera) -> None:
    """Two hundred hosts: a real page with fake members."""
    command = [sys.executable, __file__, "--play", "127.3.0.1"]
    cluster.nodes[1] = Process("crowd", command, environment(cluster.directory), cluster.directory)
    wait_until(lambda: urlopen(cluster.url(1), timeout=1).status == 200, "the page is served")
    camera.shoot("crowd", cluster.url(1), "200 in total")


def serve_fake_crowd(host: str) -> None:
    """Serve the page of a node that has 199 other members, of which three are down and one is suspected."""
    from twisted.internet import reactor  # noqa: PLC0415  # only this scene needs it
    from twisted.internet.defer import Deferred  # noqa: PLC0415  # as above

    from onevalue.common.membership.members import Status  # noqa: PLC0415  # as above
    from tests.support.fakes import make_member  # noqa: PLC0415  # as above
    from tests.support.web import node as web_node  # noqa: PLC0415  # as above

    class Time:
        """The reactor, with the `advance` method of a test clock."""

        advance = staticmethod(lambda _: None)

        def __getattr__(self, name: str) -> object:
            return getattr(reactor, name)

    web_node.WALL_TIME_S = web_node.STARTED_S  # the real reactor already returns wall time
    node = web_node.WebNode(clock=Time(), cluster_name="production")
    node.membership.query = lambda *_, **__: Deferred()  # the fake members never respond
    node.replicator.holds = lambda _: True
    members = {f"web-{n}": make_member(f"web-{n}", http="http:8080") for n in range(1, 200)}
    node.membership.set_members(make_member("n1", http="http:8080"), *members.values())
    for name in ("web-17", "web-80", "web-143"):
        members[name] = make_member(name, http="http:8080", status=Status.FAILED)
    members["web-99"] = make_member("web-99", http="http:8080", suspect=True)
    node.membership.set_members(make_member("n1", http="http:8080"), *members.values())
    reactor.listenTCP(8080, node.site, interface=host)
    reactor.run()


class Film:
    """Frames of an animation, and the duration of each in milliseconds."""

    def __init__(self, browser: Browser) -> None:
        self.browser = browser
        self.frames: list[Image.Image] = []
        self.times: list[int] = []

    def shoot(self, hold_ms: int) -> None:
        """Add a frame, or extend the previous one if the page is unchanged."""
        frame = Image.open(io.BytesIO(self.browser.driver.get_screenshot_as_png())).convert("RGB")
        if self.frames and frame.tobytes() == self.frames[-1].tobytes():
            self.times[-1] += hold_ms
        else:
            self.frames.append(frame)
            self.times.append(hold_ms)

    def save(self, path: Path) -> None:
        """Write the animation."""
        first, *others = self.frames
        options = {"save_all": True, "append_images": others, "duration": self.times, "loop": 0}
        first.save(path, lossless=True, quality=100, method=6, minimize_size=True, **options)


def film(cluster: Cluster, camera: Camera) -> None:
    """Someone turns off the checkout for an hour, and all three hosts follow."""
    cluster.options += SCHEMA
    cluster.start(1, 2, 3)
    cluster.open_shop()
    driver = camera.browser.driver
    camera.browser.open(f"{cluster.url(1)}?q=shop")  # so that the checkout is on the first screen
    size = {"width": FILM_SIZE[0], "height": FILM_SIZE[1], "deviceScaleFactor": 1, "mobile": False}
    driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", size)
    wait_until(camera.shows("3 of 3 nodes in sync."), "the page knows three hosts")
    time.sleep(3)
    frames = Film(camera.browser)
    frames.shoot(HOLD_MS)
    turn_off_checkout(camera, frames.shoot)
    frames.save(FILM)
    print(f"{FILM}: {len(frames.frames)} frames, {FILM.stat().st_size // 1024} KiB")


@contextmanager
def camera_in(directory: Path) -> Iterator[Camera]:
    browser = Browser(directory)
    try:
        yield Camera(browser)
    finally:
        browser.close()


SCENES = (healthy, flags, suspect, learning, single, tokens, large, rollout, fourteen, crowd)


def main() -> None:
    wanted = [scene for scene in (film, guide, *SCENES) if scene.__name__ in sys.argv[1:]] or SCENES
    OUT.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as directory, camera_in(Path(directory) / "browser") as camera:
        for scene in wanted:
            cluster = Cluster(Path(directory) / scene.__name__, "--cluster-name", "production")
            cluster.directory.mkdir()
            try:
                scene(cluster, camera)
            finally:
                cluster.kill(*cluster.nodes)


if __name__ == "__main__":
    if sys.argv[1:2] == ["--play"]:
        serve_fake_crowd(sys.argv[2])
    else:
        main()
