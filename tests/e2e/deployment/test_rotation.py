"""A production cluster's second year, with the commands of docs/operations/rotation.md, while a switch flips.

A failed test leaves the logs of all services, and operator.log, in its temporary directory.
"""

import json
import re
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, closing
from itertools import pairwise
from pathlib import Path

import pytest

from tests.lab.certificates import Authority
from tests.lab.namespaces import PATH
from tests.lab.network import Network, why_not
from tests.support.manual.blocks import ROOT, block
from tests.support.manual.production import ADDRESSES, APPLICATIONS, NODES, OPERATOR, PROXY, Production
from tests.support.skips import skip_if_missing
from tests.support.waiting import until

BEHIND_MAX_S = 5
WRITE_GAP_MAX_S = 10  # a stopping node refuses writes, and HAProxy takes up to 6 s to notice
NOTICE_TIME_MAX_S = 60


def step(containing: str) -> str:
    return block("operations/rotation.md", containing)


PREPARE = step("export NODES")
ADD_READ_TOKEN = step("accept-token")
ADD_ADMIN_TOKEN = ADD_READ_TOKEN.replace("KIND=read", "KIND=admin")
HAND_OUT_TOKEN = step("cp new.$KIND")
LIST_TOKENS = step("token list")
REMOVE_TOKEN = step("retire-token")
CHANGE_KEY = step("change-key")
REPLACE_KEY_FILE = step("replace-key-file")
TRUST_BOTH = step("trust-ca")
CHANGE_CERTIFICATES = step("change-certificate")
DISTRUST_OLD = step("distrust-old-ca")
RENEW = step("renew-certificate")
SHOW_EXPIRIES = step("grep 'the certificate of'")
CHANGE_PROXY_CERTIFICATE = step("change-proxy-certificate")
ANNOUNCE_NODE = step("announce-node")
START_NODE = step("start-node")

FORGET_A_NODE = f"NODES='{NODES[0]} {NODES[1]}'"
WRITE_AS_THE_WEB_UI = """
for node in $NODES; do
    curl -fsS --cacert ca.pem -A Mozilla/5.0 -H "Origin: https://$node:8080" -H "Sec-Fetch-Site: same-origin" \
        --oauth2-bearer "$(cat ann.token)" -X PATCH -d '{"shop": {"banner": "Hello"}}' https://$node:8080/v1/value
done
"""

with_proxy = pytest.mark.parametrize("has_proxy", [True], ids=["proxy"])
without_proxy = pytest.mark.parametrize("has_proxy", [False], ids=["direct"])
with_and_without_proxy = pytest.mark.parametrize("has_proxy", [False, True], ids=["direct", "proxy"])


@pytest.fixture
def site(tmp_path: Path, has_proxy: bool) -> Iterator[Production]:
    skip_if_missing(why_not())
    for program in ("haproxy", "prometheus", "npm"):
        skip_if_missing(None if shutil.which(program, path=PATH) else f"install {program}")
    with closing(Network()) as network, ExitStack() as cleanup:
        production = Production(tmp_path, network, cleanup, has_proxy=has_proxy)
        shutil.copy(ROOT / "deploy/rotate.sh", tmp_path / OPERATOR)
        production.run(PREPARE.replace("PROXY=", f"PROXY={PROXY}") if has_proxy else PREPARE)
        yield production


def follow(site: Production, *steps: str) -> None:
    for code in steps:
        site.run(code)


def introduce_new_ca(site: Production) -> None:
    ca_file = site.issue_node_certificate()
    follow(site, TRUST_BOTH)
    if not site.has_proxy:
        site.trust(ca_file, OPERATOR, *APPLICATIONS.values())


def refusal(site: Production, code: str) -> str:
    outcome = site.attempt(code)
    assert outcome.status != 0, outcome.output
    return outcome.output


def wait_for_alarm(site: Production, pattern: str) -> None:
    def is_raised() -> bool:
        outcome = site.attempt("onevalue status --check")
        return outcome.status != 0 and re.search(pattern, outcome.output) is not None

    until(is_raised, NOTICE_TIME_MAX_S, f"the check reports {pattern}", poll_s=2)


def wait_until_healthy(site: Production) -> None:
    until(lambda: site.attempt("onevalue status --check").status == 0, NOTICE_TIME_MAX_S, "healthy", poll_s=2)


def wait_for_a_flip(site: Production) -> None:
    last = site.writer.latest
    counters = [site.writer, *(runs[-1] for runs in site.runs.values())]
    until(lambda: all(counter.latest > last for counter in counters), NOTICE_TIME_MAX_S, "a flip arrives")


def users_of_the_old_read_token(site: Production) -> list[str]:
    listing = json.loads(site.run(f"{LIST_TOKENS.strip()} --json"))
    old, _ = [token for token in listing["file_tokens"] if token["right"] == "read"]
    return old["programs"]


def assert_undisturbed(site: Production) -> None:
    wait_for_a_flip(site)
    flips = list(site.writer.counts)
    wait_for_a_flip(site)
    for (_, earlier_s), (flip, later_s) in pairwise(flips):
        assert later_s - earlier_s <= WRITE_GAP_MAX_S, f"writes failed before flip {flip}"
    for name, runs in site.runs.items():
        readings = []
        for run in runs:
            counts = [count for count, _ in run.counts]
            assert counts == sorted(counts), f"{name} went back"
            assert counts[0] > 0, f"{name} started with its defaults"
            readings += run.counts
        first, _ = readings[0]
        for flip, written_s in flips:
            arrived_s = min(read_s for count, read_s in readings if count >= flip)
            assert flip <= first or arrived_s - written_s <= BEHIND_MAX_S, f"{name} got flip {flip} late"


@with_and_without_proxy
def test_replacing_every_secret_and_a_node_disturbs_no_program_and_pages_nobody(site: Production) -> None:
    # An administrator has left.
    follow(site, CHANGE_KEY, REPLACE_KEY_FILE)
    follow(site, ADD_ADMIN_TOKEN, HAND_OUT_TOKEN, LIST_TOKENS, REMOVE_TOKEN)
    introduce_new_ca(site)
    follow(site, CHANGE_CERTIFICATES, DISTRUST_OLD)
    if site.has_proxy:
        site.trust(site.issue_proxy_certificate("second-year"), OPERATOR, *APPLICATIONS.values())
        follow(site, CHANGE_PROXY_CERTIFICATE)
    follow(site, ADD_READ_TOKEN, HAND_OUT_TOKEN)
    for name in APPLICATIONS:
        site.deploy(name)
    until(lambda: not users_of_the_old_read_token(site), NOTICE_TIME_MAX_S, "the old token is unused")
    follow(site, REMOVE_TOKEN)
    wait_until_healthy(site)

    # The company gets a fourth node.
    follow(site, ANNOUNCE_NODE, START_NODE, WRITE_AS_THE_WEB_UI)
    follow(site, RENEW)
    until(
        lambda: site.run("./rotate.sh each at status").count("slow clock") >= 4, NOTICE_TIME_MAX_S, "the renewal waits"
    )
    follow(site, "./rotate.sh each ssh systemctl reload onevalue")  # instead of waiting for five minutes
    renewed = site.run(SHOW_EXPIRIES)
    expiry = site.run('date -u +%F -d "$(openssl x509 -in renewed.crt -noout -enddate | cut -d= -f2)"').strip()
    assert renewed.count(expiry) == 4

    site.lose_disk(NODES[1])
    follow(site, f"NEW_NODE={NODES[1]}", START_NODE)

    wait_until_healthy(site)
    assert site.run("onevalue members").count("alive") == 4
    assert not re.search("^warnings", site.run("./rotate.sh each at status"), re.MULTILINE)
    assert_undisturbed(site)
    scraped = 'onevalue_expiry_timestamp_seconds{kind="certificate"} > time() + 390 * 86400'
    until(lambda: len(site.query(scraped)) == 4, NOTICE_TIME_MAX_S, "Prometheus scrapes all nodes", poll_s=2)
    assert site.query('count_over_time(ALERTS{severity="page", alertstate="firing"}[1h])') == []


@without_proxy
def test_a_program_without_the_new_ca_is_named_and_recovers_without_a_restart(site: Production) -> None:
    ca_file = site.issue_node_certificate()
    site.trust(ca_file, OPERATOR, APPLICATIONS["node-app"])
    follow(site, TRUST_BOTH)
    assert f"{APPLICATIONS['python-app']} keeps rejecting" in refusal(site, CHANGE_CERTIFICATES)
    site.trust(ca_file, APPLICATIONS["python-app"])
    wait_for_a_flip(site)


@with_proxy
def test_a_forgotten_program_is_named(site: Production) -> None:
    ca_file = site.issue_proxy_certificate("second-year")
    site.trust(ca_file, OPERATOR, APPLICATIONS["node-app"])
    follow(site, CHANGE_PROXY_CERTIFICATE)
    wait_for_alarm(site, "python-app")
    site.trust(ca_file, APPLICATIONS["python-app"])
    wait_until_healthy(site)

    follow(site, ADD_READ_TOKEN)
    assert "hand out new.read first" in refusal(site, REMOVE_TOKEN)
    follow(site, HAND_OUT_TOKEN)
    site.deploy("python-app")
    assert any("node-app" in program for program in users_of_the_old_read_token(site))
    follow(site, REMOVE_TOKEN)
    wait_for_alarm(site, "node-app.*token|token.*node-app")


@without_proxy
def test_a_forgotten_node_is_named_before_any_harm(site: Production) -> None:
    follow(site, FORGET_A_NODE, ADD_READ_TOKEN)
    wait_for_alarm(site, "token file on n3 differs")

    introduce_new_ca(site)
    follow(site, CHANGE_CERTIFICATES)
    assert f"{NODES[2]}:8080/readyz\ncurl: (60)" in refusal(site, DISTRUST_OLD)

    site.run("systemctl stop onevalue", NODES[2])
    assert "n3 has left" in refusal(site, CHANGE_KEY)
    assert_undisturbed(site)


@with_proxy
def test_a_forgotten_proxy_is_named_while_two_nodes_still_serve(site: Production) -> None:
    site.issue_node_certificate()
    follow(site, f"(PROXY=; {TRUST_BOTH})")
    assert f"{ADDRESSES[PROXY]} keeps rejecting the certificate of n1" in refusal(site, CHANGE_CERTIFICATES)
    follow(site, TRUST_BOTH, CHANGE_CERTIFICATES, DISTRUST_OLD)
    assert_undisturbed(site)


@with_and_without_proxy
def test_an_expired_certificate_is_explained_and_can_be_replaced(site: Production) -> None:
    authority = Authority.new(site.directory / OPERATOR, "old")
    authority.pair("expired", "*.flags.example", days=-1)
    site.trust(authority.file, OPERATOR)
    follow(site, "cp old.pem ca.pem", TRUST_BOTH, "./rotate.sh each put ca.pem /etc/onevalue.ca.pem")
    follow(
        site,
        "./rotate.sh each put expired.crt /etc/onevalue.crt",
        "./rotate.sh each put expired.key /etc/onevalue.tls-key",
    )
    follow(site, "./rotate.sh each ssh systemctl restart onevalue")
    wait_for_alarm(site, "proxy.*certificate has expired" if site.has_proxy else "certificate has expired")
    assert "certificate has expired" in refusal(site, "onevalue flag .shop.checkout off")
    assert "rotation.md#an-expired-certificate" in refusal(site, f"./rotate.sh at {NODES[0]} status")

    introduce_new_ca(site)
    follow(site, CHANGE_CERTIFICATES, DISTRUST_OLD)
    wait_for_a_flip(site)
    wait_until_healthy(site)
