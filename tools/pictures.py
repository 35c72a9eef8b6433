"""`make pictures`: screenshot the live page of real nodes in each state, in light, dark and phone layouts.

`make pictures ARGS="single large"` selects scenes. Screenshots go to /tmp/onevalue-pictures. In `crowd`, one process
fakes 200 hosts. `make picture` records the animation in README.md. Needs the Debian packages `chromium` and
`chromium-driver`.
"""

import io
import json
import os
import resource
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlencode
from urllib.request import Request, urlopen

from PIL import Image

sys.path.insert(0, str(Path(__file__).parents[1]))
from tests.support.browser import Browser

OUT = Path(tempfile.gettempdir()) / "onevalue-pictures"
FILM = Path(__file__).parents[1] / "docs" / "live-page.webp"
FILM_SIZE = (1000, 670)
HOLD_MS = 2500
FRAME_MS = 120
WAIT_MAX_S = 60.0
SETTLE_S = 1.5
LAYOUTS = {"light": (1280, False), "dark": (1280, True), "phone": (390, False)}
WRITE, READ = "write-token-of-pictures", "read-token-of-pictures"
SHOP = {"release": "v1.2", "percent": 10, "checkout": True}
WRITES = (
    (SHOP, "tom", "open the shop again"),
    (SHOP | {"release": "v1.3"}, "deploy-bot", ""),
    (SHOP | {"release": "v1.3", "percent": 50}, "deploy-bot", ""),
    (SHOP | {"release": "v1.3", "percent": 25}, "anna", "INC-412: back to 25 %"),
)
LARGE = {
    "flags": {f"feature_{n:03}": {"on": n % 3 == 0, "percent": n % 101, "owner": f"team-{n % 7}"} for n in range(900)},
    "limits": {"api": {"burst": 2400, "per_second": 800}, "login": {"burst": 40, "per_second": 5}},
    "primary_db": "10.20.0.7:5432",
}


def wait_until(check: Callable[[], bool], what: str) -> None:
    """Poll until `check` is true."""
    end = time.monotonic() + WAIT_MAX_S
    while time.monotonic() < end:
        try:
            if check():
                return
        except OSError:
            pass
        time.sleep(0.1)
    raise TimeoutError(what)


class Cluster:
    """Nodes on separate loopback addresses, starting at 127.3.0.1."""

    def __init__(self, directory: Path, *options: str) -> None:
        self.directory = directory
        self.options = options
        self.nodes: dict[int, subprocess.Popen[bytes]] = {}

    def url(self, number: int) -> str:
        """Return the address of a node's page."""
        return f"http://127.3.0.{number}:8080/"

    def start(self, *numbers: int, join: str = "127.3.0.1,127.3.0.2,127.3.0.3", ready: bool = True) -> None:
        """Start these nodes, and wait until they are ready or, if `ready` is false, until they respond."""
        for number in numbers:
            where = ["--advertise", f"127.3.0.{number}", "--data-dir", str(self.directory / f"web-{number}")]
            command = [str(Path(sys.executable).with_name("onevalue")), "run", "--name", f"web-{number}", *where]
            joined = ["--join", join] if join else []
            self.nodes[number] = subprocess.Popen([*command, *joined, *self.options], stderr=subprocess.DEVNULL)
        path = "readyz" if ready else "healthz"
        for number in numbers:
            wait_until(lambda n=number: urlopen(self.url(n) + path, timeout=1).status == 200, f"web-{number} is up")

    def write(self, value: object, author: str = "", message: str = "", number: int = 1) -> None:
        """Write the value at a node."""
        self.request("PUT", "v1/value", value, author, message, number)

    def request(
        self, method: str, path: str, body: object, author: str = "", message: str = "", number: int = 1
    ) -> None:
        """Send a request with a JSON body to a node."""
        about = urlencode({"author": author, "message": message})
        headers = {"Authorization": f"Bearer {WRITE}", "Content-Type": "application/json"}
        request = Request(f"{self.url(number)}{path}?{about}", json.dumps(body).encode(), headers, method=method)
        urlopen(request, timeout=10).close()

    def kill(self, *numbers: int) -> None:
        """Kill these nodes with SIGKILL."""
        for number in numbers:
            self.nodes[number].kill()
            self.nodes.pop(number).wait()


class Camera:
    """Takes screenshots of the page in each layout."""

    def __init__(self, browser: Browser) -> None:
        self.browser = browser

    def shows(self, words: str) -> Callable[[], bool]:
        """Return a predicate that is true when the page contains `words`."""
        return lambda: words in str(self.browser.script("return document.body.innerText"))

    def shoot(self, name: str, url: str, words: str, script: str = "") -> None:
        """Open the page, wait for `words`, run a script, and take the screenshots."""
        for look, (width, dark) in LAYOUTS.items():
            self.browser.open(url, width, dark=dark)
            wait_until(self.shows(words), f"{name}: {words}")
            if script:
                self.browser.script(script)
            time.sleep(SETTLE_S)
            self._save(f"{name}-{look}")

    def shoot_current(self, name: str) -> None:
        """Take screenshots of the open page without reloading it, for transient states."""
        for look, (width, dark) in LAYOUTS.items():
            self.browser.look(width, dark=dark)
            self._save(f"{name}-{look}")

    def _save(self, name: str) -> None:
        self.browser.driver.get_screenshot_as_file(str(OUT / f"{name}.png"))
        print(OUT / f"{name}.png", flush=True)


def healthy(cluster: Cluster, camera: Camera) -> None:
    """A healthy cluster, then the dialogs."""
    cluster.start(1, 2, 3)
    for value, author, message in WRITES:
        cluster.write(value, author, message)
        time.sleep(0.3)
    camera.shoot("healthy", cluster.url(1), "3 of 3 hosts in sync.")
    camera.shoot("undo", cluster.url(1), "INC-412", "document.querySelector('#history button').click()")
    camera.shoot("edit", cluster.url(1), "INC-412", "document.querySelector('#edit').click()")
    cluster.write(42, "anna", "a number alone")
    camera.shoot("number", cluster.url(1), "a number alone")


def suspect(cluster: Cluster, camera: Camera) -> None:
    """A host is suspected, fails and recovers; then this node restarts, is isolated and disconnects."""
    cluster.start(1, 2, 3)
    for value, author, message in WRITES:
        cluster.write(value, author, message)
    camera.browser.open(cluster.url(1))
    wait_until(camera.shows("3 of 3 hosts in sync."), "all is well")
    cluster.nodes[3].send_signal(signal.SIGSTOP)
    wait_until(camera.shows("may be down"), "web-3 is suspected")
    camera.shoot_current("suspect")
    wait_until(camera.shows("web-3 is down"), "web-3 is down")
    time.sleep(12)
    camera.shoot("down", cluster.url(1), "web-3 has been down")
    cluster.nodes[3].send_signal(signal.SIGCONT)
    wait_until(camera.shows("3 of 3 hosts in sync."), "web-3 is back")
    cluster.kill(1)
    cluster.start(1)
    camera.shoot("restarted", cluster.url(1), "This host restarted")
    cluster.kill(2, 3)
    camera.shoot("isolated", cluster.url(1), "No other member is reachable")
    camera.browser.open(cluster.url(1))
    wait_until(camera.shows("No other member"), "the page is there")
    cluster.kill(1)
    wait_until(camera.shows("Disconnected"), "the page is disconnected")
    time.sleep(SETTLE_S)
    camera.shoot_current("disconnected")


def learning(cluster: Cluster, camera: Camera) -> None:
    """The node waits to fetch the value from its peers."""
    cluster.options = ("--join-timeout", "600", *cluster.options)
    cluster.start(1, ready=False)
    camera.shoot("learning", cluster.url(1), "is fetching the value")


def single(cluster: Cluster, camera: Camera) -> None:
    """A single node, then with a full disk."""
    cluster.start(1, join="")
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
    """The page prompts for a token, then has a read-only one."""
    file = cluster.directory / "tokens"
    file.touch(mode=0o600)
    file.write_text(f"write {WRITE} anna\nread {READ}\n", encoding="ascii")
    cluster.options = ("--token-file", str(file), *cluster.options)
    cluster.start(1, join="")
    cluster.write(SHOP, message="open the shop again")
    camera.shoot("no-token", cluster.url(1), "asks for a token")
    give = f"const i = document.querySelector('#gate-token'); i.value = '{READ}'; i.form.requestSubmit()"
    camera.shoot("read-only", cluster.url(1), "asks for a token", give)


def large(cluster: Cluster, camera: Camera) -> None:
    """A value of 60 KiB, and a search in it."""
    cluster.start(1, join="")
    cluster.write(LARGE, "tom", "all flags")
    cluster.write(LARGE | {"primary_db": "10.20.0.8:5432"}, "anna", "INC-413: the other database")
    camera.shoot("large", cluster.url(1), "primary_db")
    search = "const s = document.querySelector('#search'); s.value = 'feature_02'; s.dispatchEvent(new Event('input'))"
    camera.shoot("search", cluster.url(1), "primary_db", search)


def rollout(cluster: Cluster, camera: Camera) -> None:
    """A rollout on two of five hosts, a write that would end it, and a failed program."""
    cluster.start(*range(1, 6))
    for value, author, message in WRITES:
        cluster.write(value, author, message)
    new = SHOP | {"release": "v1.4", "percent": 25, "search": {"engine": "new"}}
    for on in (["web-2"], ["web-2", "web-4"]):
        cluster.request("PUT", "v1/rollout", {"on": on, "next": new}, "anna", "INC-413: the new search")
    camera.shoot("rollout", cluster.url(1), "have the new value")
    camera.shoot("roll-back", cluster.url(1), "have the new value", "document.querySelector('#roll-back').click()")
    edit = """
        document.querySelector('#edit').click();
        setTimeout(() => {
          const t = document.querySelector('#writing-text');
          t.value = t.value.replace('25', '50');
          t.dispatchEvent(new Event('input'));
          t.form.requestSubmit();
        });
    """
    camera.shoot("rollout-edit", cluster.url(1), "have the new value", edit)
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
    camera.shoot("fourteen", cluster.url(1), "2 hosts are down")


def crowd(cluster: Cluster, camera: Camera) -> None:
    """Two hundred hosts: a real page with fake members."""
    cluster.nodes[1] = subprocess.Popen([sys.executable, __file__, "--play", "127.3.0.1"])
    wait_until(lambda: urlopen(cluster.url(1), timeout=1).status == 200, "the page is served")
    camera.shoot("crowd", cluster.url(1), "of 200 hosts")


def serve_fake_crowd(host: str) -> None:
    """Serve the page of a node that has 199 other members, of which three are down and one is suspected."""
    from twisted.internet import reactor  # noqa: PLC0415  # only this scene needs it

    from onevalue.common.members import Status  # noqa: PLC0415  # as above
    from tests.support import web_node  # noqa: PLC0415  # as above
    from tests.support.fakes import make_member  # noqa: PLC0415  # as above

    class Time:
        """The reactor, with the `advance` method of a test clock."""

        advance = staticmethod(lambda _: None)

        def __getattr__(self, name: str) -> object:
            return getattr(reactor, name)

    web_node.WALL_TIME_S = web_node.STARTED_S  # the real reactor already returns wall time
    node = web_node.WebNode(clock=Time(), cluster_name="production")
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
    """A write at web-2 reaches all three hosts; then web-3 goes down."""
    cluster.start(1, 2, 3)
    for value, author, message in WRITES[:3]:
        cluster.write(value, author, message)
    driver = camera.browser.driver
    camera.browser.open(cluster.url(1))
    size = {"width": FILM_SIZE[0], "height": FILM_SIZE[1], "deviceScaleFactor": 1, "mobile": False}
    driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", size)
    driver.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": []})  # enable animations
    wait_until(camera.shows("3 of 3 hosts in sync."), "the page knows three hosts")
    time.sleep(3)
    frames = Film(camera.browser)
    frames.shoot(HOLD_MS)
    cluster.write(*WRITES[3], number=2)
    for _ in range(12):
        frames.shoot(FRAME_MS)
    frames.shoot(HOLD_MS)
    cluster.kill(3)
    wait_until(camera.shows("2 of 3 hosts in sync. web-3"), "the page misses web-3")
    time.sleep(SETTLE_S)
    frames.shoot(2 * HOLD_MS)
    frames.save(FILM)
    print(f"{FILM}: {len(frames.frames)} frames, {FILM.stat().st_size // 1024} KiB")


@contextmanager
def camera_in(directory: Path) -> Iterator[Camera]:
    """Yield a camera, and close its browser afterwards."""
    browser = Browser(directory)
    try:
        yield Camera(browser)
    finally:
        browser.close()


SCENES = (healthy, suspect, learning, single, tokens, large, rollout, fourteen, crowd)


def main() -> None:
    """Capture the named scenes, or all of them."""
    wanted = [scene for scene in (film, *SCENES) if scene.__name__ in sys.argv[1:]] or SCENES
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
        os.environ.setdefault("PYTHONPATH", str(Path(__file__).parents[1]))
        main()
