"""A week of examples/shop in Chromium, on three secured nodes behind the shipped proxy, with flags from deploy.sh.

The nodes have the addresses of the production guide. All else runs on the router, so every port is the manual's.
A copy of the shop with typos in its code runs on one node.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from contextlib import closing
from functools import partial
from pathlib import Path
from urllib.parse import quote

import pytest
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys

from tests.lab.http_client import connect, request_on
from tests.lab.network import ROUTER, Network, why_not
from tests.lab.processes import Process, environment
from tests.support.browser.chromium import Browser
from tests.support.manual.blocks import ROOT
from tests.support.skips import skip_if_missing
from tests.support.waiting import until
from tools.demo import responds
from tools.shop import PROGRAMS, SHOP, STOREFRONT_PORT, install

NODES = {"n1": "10.0.0.1", "n2": "10.0.0.2", "n3": "10.0.0.3"}
CUSTOMERS = ("ann", "zoë", "sam", "acme")
STOREFRONT = f"http://127.0.0.1:{STOREFRONT_PORT}"
NODE = "http://127.0.0.1:8080"
WITHIN_S = 90.0
READ_TABLE = "return [...document.querySelectorAll('tbody tr')].map((row) => [...row.cells].map((c) => c.textContent))"


class Company:
    def __init__(self, directory, network):
        self.directory = directory
        self.repository = directory / SHOP
        self.router = network.router
        self.hosts = {name: network.host(address, name) for name, address in NODES.items()}
        self.processes = {}
        self.certificate = directory / "onevalue.crt"
        self.environ = variables(directory)
        self.client = {"ONEVALUE_URL": f"https://{ROUTER}:8080", "ONEVALUE_CA_FILE": str(self.certificate)}
        init = f"onevalue init --certificate --join {','.join(NODES.values())} --proxy {ROUTER}"
        steps = self.run(f"{init} --dir ~", token=None).splitlines()
        [self.node_command] = [shlex.split(line) for line in steps if line.startswith("    onevalue run")]

    def as_holder_of(self, token):
        if token is None:
            return self.environ
        return self.environ | self.client | {"ONEVALUE_TOKEN": (self.directory / f"{token}.token").read_text().strip()}

    def run(self, script, token="on-call"):
        return shell(script, self.repository, self.as_holder_of(token))

    def start(self, name, command, environ):
        machine = self.hosts.get(name, self.router)
        log = self.directory / f"{name}.log"
        self.processes[name] = Process(name, command, environ, self.repository, machine=machine, stdout=log)

    def kill(self, *names):
        for name in names:
            self.processes[name].close()

    def start_nodes(self, *names):
        for name in names:
            self.start(name, self.node_command, self.environ)

    def wait_for_log(self, name, text):
        until(lambda: text in self.processes[name].output, WITHIN_S, f"{name} logs {text!r}")

    def start_proxy(self):
        for name in NODES:
            self.wait_for_log(name, "ready for writes")
        config = self.directory / "haproxy.cfg"
        config.write_text((ROOT / "deploy/haproxy.cfg").read_text().replace("/etc/onevalue.crt", str(self.certificate)))
        self.run("cat ~/onevalue.crt ~/onevalue.tls-key > ~/proxy.pem", token=None)
        pem = {"ONEVALUE_PROXY_PEM": str(self.directory / "proxy.pem")}
        self.start("proxy", ["haproxy", "-db", "-f", str(config)], self.environ | pem)
        until(lambda: self.router.reaches(ROUTER, 8080), WITHIN_S, "the proxy listens")

    def start_programs(self):
        environ = self.as_holder_of("onevalue-read") | {
            "ONEVALUE_CACHE_DIR": str(self.directory / "cache"),
            "OFREP_URL": f"https://{ROUTER}:8017",
            "NODE_EXTRA_CA_CERTS": str(self.certificate),
        }
        for name, command in PROGRAMS.items():
            self.start(name, command, environ)
        until(lambda: responds(f"{STOREFRONT}/api/prices"), WITHIN_S, "both servers respond")

    def deploy(self, old, new, other_notes=0):
        file = self.repository / "prod.yaml"
        file.write_text(file.read_text().replace(old, new))
        self.write("git commit -qam 'Change the flags' && ./deploy.sh", token="ci", other_notes=other_notes)

    def write(self, script, token="on-call", other_notes=0):
        """Change the flags. The code has no mistake, so at most one note is about its checks."""
        notes = notes_in(self.run(f"exec 2>&1; {script}", token))
        assert len(notes.splitlines()) <= 1 + other_notes, notes

    def status(self, url):
        return json.loads(
            self.run(f'curl -sS --cacert ~/onevalue.crt --oauth2-bearer "$ONEVALUE_TOKEN" {url}/v1/status')
        )

    def post(self, path, body):
        with closing(connect("127.0.0.1", self.router, WITHIN_S, STOREFRONT_PORT)) as connection:
            return request_on(connection, "POST", path, json.dumps(body).encode(), {"Content-Type": "application/json"})

    def order(self, user, **details):
        return self.post(f"/api/orders?user={quote(user)}", {"tea": "Assam", "tins": 1, **details}).status


class Visitor:
    """A browser, and what the shop must offer to each customer."""

    def __init__(self, browser):
        self.browser = browser
        self.checkout = True
        self.with_gift_wrap = {"sam"}
        self.limits = dict.fromkeys(CUSTOMERS, 5)
        self.user = None

    def open(self, user):
        self.user = user
        self.browser.driver.get(f"{STOREFRONT}/?user={quote(user)}")

    def find(self, selector):
        return self.browser.driver.find_elements(By.CSS_SELECTOR, selector)

    def check_tab(self):
        """Wait, without reloading, until all three programs make the expected offer."""
        has_gift_wrap = self.user in self.with_gift_wrap
        offer = {"checkout": self.checkout, "gift_wrap": has_gift_wrap, "order_limit": self.limits[self.user]}
        expected = [[flag, *[json.dumps(value)] * 3] for flag, value in offer.items()]

        def agree():
            table = self.browser.script(READ_TABLE)
            if table != expected:
                raise ValueError(table)
            return self.find("button")

        until(agree, WITHIN_S, f"{self.user} gets {offer}", poll_s=0.1)
        assert self.find("button")[0].is_enabled() == self.checkout
        assert bool(self.find("[name=gift_wrap]")) == has_gift_wrap

    def check_everyone(self):
        self.check_tab()
        for user in sorted(set(CUSTOMERS) - {self.user}):
            self.open(user)
            self.check_tab()


NOTE = re.compile(r"onevalue: note: |\S.* check(s|ed)\b")  # a fact, such as "is checked by", has no prefix


def notes_in(output):
    return "\n".join(line for line in output.splitlines() if NOTE.match(line))


def variables(home):
    environ = environment(home)
    environ["PATH"] = f"{Path(sys.executable).parent}:{environ['PATH']}"
    return environ


def shell(script, cwd, environ):
    options = {"stdin": subprocess.DEVNULL, "capture_output": True, "text": True, "timeout": WITHIN_S}
    done = subprocess.run(["bash", "-ec", script], cwd=cwd, env=environ, check=False, **options)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture
def site(tmp_path):
    """Build a copy of the shop, and move the test into a network of its own."""
    skip_if_missing(why_not())
    for program in ("npm", "haproxy", "chromedriver"):
        skip_if_missing(None if shutil.which(program) else f"no `{program}` on this machine")
    shutil.copytree(ROOT / SHOP, tmp_path / SHOP, ignore=shutil.ignore_patterns("node_modules", "build"))
    install(tmp_path / SHOP)
    with closing(Network()) as network:
        yield network
    for log in sorted(tmp_path.glob("*.log")):
        sys.stdout.write(f"{log.name}:\n{log.read_text()[-2000:]}\n")  # pytest shows it after a failure


def open_the_shop(company, visitor):
    company.start_nodes(*NODES)
    company.start_proxy()
    shutil.copy(ROOT / "deploy/deploy.sh", company.repository)
    first_day = """
        git init -q --bare ~/origin; git init -q; git remote add origin ~/origin
        git config user.name ann; git config user.email ann@shop.example
        git add prod.yaml deploy.sh; git commit -qm 'Add the flags'
        onevalue apply prod.yaml --warnings-as-errors
        git push -q origin HEAD:refs/onevalue/applied
        onevalue token create ci --write .shop > ~/ci.token
        onevalue token create on-call --write .shop > ~/on-call.token
    """
    company.run(first_day, token="onevalue-admin")
    company.start_programs()
    visitor.open("ann")
    visitor.check_everyone()
    visitor.find("button")[0].click()
    until(lambda: "Thank you" in visitor.find("[role=status]")[0].text, WITHIN_S, "the order is placed")
    public = company.post("/ofrep/v1/evaluate/flags", {"context": {"targetingKey": "ann"}}).json()["flags"]
    assert {flag["key"] for flag in public} == {"shop.checkout", "shop.gift_wrap", "shop.order_limit"}
    for flag in ("checkout", "gift_wrap", "order_limit"):
        wait_for_both_programs(company, flag)


def wait_for_both_programs(company, flag):
    def have_reported():
        return "is checked by orders, storefront" in notes_in(company.run(f"onevalue flag .shop.{flag} 2>&1"))

    until(have_reported, WITHIN_S, f"both programs have reported {flag}", poll_s=0.5)


def launch_by_a_rule(company, visitor):
    company.deploy("rules:\n", "rules:\n        germany: {country: DE, percent: 50}\n")
    visitor.with_gift_wrap.add("zoë")  # ann is in Germany too, but outside the percentage
    visitor.check_everyone()
    assert company.order("zoë", gift_wrap=True) == 200
    assert company.order("ann", gift_wrap=True) == 403


def raise_a_customers_limit(company, visitor):
    company.write("onevalue flag .shop.wholesale --add users=acme --for 14d", other_notes=1)  # on the exception
    visitor.limits["acme"] = 50
    visitor.check_everyone()
    assert company.order("acme", tins=50) == 200
    assert company.order("ann", tins=50) == 403


def kill_the_checkout_while_a_node_is_down(company, visitor):
    in_use = company.status("$ONEVALUE_URL")["name"]  # the proxy sends all clients of one host to the same node
    company.kill(in_use)
    company.write("onevalue flag .shop.checkout off -m INC-412")
    visitor.checkout = False
    visitor.check_tab()
    company.wait_for_log("proxy", f"Server http/{in_use} is DOWN")  # it cuts any request that it is retrying just then
    company.deploy("order_limit: 5 ", "order_limit: 6 ", other_notes=1)  # the file still says `checkout: true`
    visitor.limits |= {"ann": 6, "zoë": 6, "sam": 6}
    visitor.check_everyone()
    assert company.order("ann") == 503


def restart_during_an_outage(company, visitor):
    company.kill(*NODES)
    for name in PROGRAMS:
        company.processes[name].terminate()
    company.start_programs()
    visitor.open("acme")
    visitor.check_everyone()  # no limit is the code's default, so all three have used their caches
    assert company.order("ann") == 503


def recover(company, visitor):
    company.start_nodes(*NODES)
    company.run("until onevalue status --check; do sleep 1; done")
    visitor.check_tab()
    company.write("onevalue flag .shop.checkout on -m 'INC-412 is resolved'")
    visitor.checkout = True
    visitor.check_everyone()
    assert company.order("ann") == 200


def test_all_three_programs_agree_about_each_customer_for_a_week(site, tmp_path):
    with site.router.inside(), closing(Browser(tmp_path / "chromium")) as browser:
        company = Company(tmp_path, site)
        visitor = Visitor(browser)
        open_the_shop(company, visitor)
        launch_by_a_rule(company, visitor)
        raise_a_customers_limit(company, visitor)
        kill_the_checkout_while_a_node_is_down(company, visitor)
        restart_during_an_outage(company, visitor)
        recover(company, visitor)
        for address in NODES.values():
            assert company.status(f"https://{address}:8080")["exposure"] == []


class ShopWithTypos:
    """Both servers check `shop.check_out`, and pass `country_code`. Their node has no tokens, and the usual port."""

    def __init__(self, directory, network, browser):
        self.repository = directory / SHOP
        self.browser = browser
        self.environ = variables(directory)
        self.misspell("api.py", {"shop.checkout": "shop.check_out", "country=country": "country_code=country"})
        in_customers = {'country: "': 'country_code: "', "plan, country } =": "plan, country_code: country } ="}
        self.misspell("server.js", {"shop.checkout": "shop.check_out", **in_customers})

        def start(name, command):
            log = directory / f"{name}.log"
            Process(name, command, self.environ, self.repository, machine=network.router, stdout=log)

        start("node", ["onevalue", "run", "--data-dir", str(directory / "node")])
        until(lambda: responds(f"{NODE}/readyz"), WITHIN_S, "the node is ready")
        self.run("onevalue apply prod.yaml --yes")
        for name, command in PROGRAMS.items():
            start(name, command)
        for path in ("/api/offer", "/offer"):
            until(partial(responds, STOREFRONT + path), WITHIN_S, f"{path} responds")
        wait_for_both_programs(self, "gift_wrap")  # they check it after shop.check_out

    def misspell(self, name, typos):
        file = self.repository / name
        for right, wrong in typos.items():
            assert right in file.read_text()
            file.write_text(file.read_text().replace(right, wrong))

    def run(self, script):
        return shell(f"exec 2>&1; {script}", self.repository, self.environ)

    def find(self, selector):
        return self.browser.driver.find_element(By.CSS_SELECTOR, selector)

    def open(self, key):
        self.browser.open(f"{NODE}/?key={key}")
        until(lambda: self.browser.shown("key-notes"), WITHIN_S, f"the page of {key} has notes")

    def check_causes(self, command, *causes):
        """Both the open confirmation and the command must name each cause."""
        until(lambda: self.browser.shown("change-notes"), WITHIN_S, "the confirmation has notes")
        for cause in causes:
            assert cause in self.browser.text("change-notes")

        def names_causes():
            printed = notes_in(self.run(command))
            if not all(cause in printed for cause in causes):
                raise ValueError(printed)
            return True

        # After a write, the command waits only 0.3 s for its notes, which a busy machine can exceed.
        until(names_causes, WITHIN_S, f"{command} prints {causes}")


def turn_off_a_misspelt_switch(shop):
    shop.open(".shop.checkout")
    shop.find("[role=switch]").click()
    shop.check_causes(
        "onevalue flag .shop.checkout off",
        "no program has reported a check of .shop.checkout",
        "orders, storefront check shop.check_out, which does not exist",
    )


def exclude_by_a_misspelt_attribute(shop):
    shop.open(".shop.gift_wrap")
    shop.find("#kept-out-kind").send_keys("Attribute")
    shop.find("#kept-out-attribute").send_keys("country")
    shop.find("#kept-out-name").send_keys("DE", Keys.ENTER)
    causes = [f"{program} has never passed country; it passes country_code" for program in PROGRAMS]
    shop.check_causes("onevalue flag .shop.gift_wrap --exclude country=DE", *causes)


def ramp_a_flag_that_nobody_checks(shop):
    shop.run("onevalue flag .shop.loyalty 0%")
    shop.open(".shop.loyalty")
    shop.find("#percent-steps :last-child").click()
    ramp = "onevalue flag .shop.loyalty 50%,100% --every 1s --check true"
    shop.check_causes(ramp, "no program has reported a check of .shop.loyalty")


def remove_a_flag_that_is_still_checked(shop):
    shop.open(".shop.gift_wrap")
    shop.find("#key-remove").click()
    prune = "sed '/^  gift_wrap:/,/staff/d; s/ gift_wrap,//' prod.yaml > new.yaml"
    causes = [f"{program} still checks .shop.gift_wrap, and would get its default: false" for program in PROGRAMS]
    shop.check_causes(f"{prune}; onevalue apply new.yaml --base prod.yaml --prune --dry-run", *causes)


def test_the_command_and_the_page_name_the_cause_of_a_change_without_effect(site, tmp_path):
    with site.router.inside(), closing(Browser(tmp_path / "chromium")) as browser:
        shop = ShopWithTypos(tmp_path, site, browser)
        turn_off_a_misspelt_switch(shop)
        remove_a_flag_that_is_still_checked(shop)
        exclude_by_a_misspelt_attribute(shop)
        ramp_a_flag_that_nobody_checks(shop)


def test_the_commands_that_make_shop_prints_change_the_shop(site, tmp_path):
    environ = variables(tmp_path)
    # npm has no network here, so it needs the user's cache and settings.
    launcher = {**os.environ, "PYTHONPATH": str(ROOT), "npm_config_offline": "true"}
    shop = Process("shop", [sys.executable, "-m", "tools.shop"], launcher, tmp_path, machine=site.router)
    until(lambda: shop.assert_running() or "Ctrl-C" in shop.output, 2 * WITHIN_S, "the shop is open")
    with site.router.inside(), closing(Browser(tmp_path / "chromium")) as browser:
        visitor = Visitor(browser)
        visitor.open("ann")
        visitor.check_tab()
        shell("\n".join(line for line in shop.output.splitlines() if line.startswith("    ")), tmp_path, environ)
        visitor.with_gift_wrap |= {"ann", "zoë"}
        visitor.limits["acme"] = 50
        visitor.checkout = False
        visitor.check_everyone()
    assert shop.terminate(WITHIN_S) == 0
