"""One table of environment variables, which must work for both Python and Node.js."""

from contextlib import ExitStack, closing

import pytest

from onevalue import Nodes
from tests.conformance.programs import Driver
from tests.lab.certificates import Authority
from tests.lab.nodes import NodeProcess
from tests.support.waiting import becomes_true, until
from tools.loopback import reserve_address

TIME_MAX_S = 60
READ = "read-token-of-tests"
WRITE = "write-token-of-tests"
FLAGS = ("shop.checkout", "billing.invoices")
VARIABLES = ("ONEVALUE_URL", "ONEVALUE_CA_FILE", "ONEVALUE_TOKEN", "ONEVALUE_SELECT")
ROWS = (
    ("HTTPS://NODE", "ascii", f"Bearer {READ}", "shop billing"),
    ("https://NODE/v1/value.json", "utf-16", f"read {READ} shop", "shop;billing"),
    ("https://NODE/v1/watch?files=true", "utf-16-be", f'" {READ} "', "flagSetId=shop, .billing"),
    ("\u201chttps://NODE//\u201d", "utf-32", f"\ufeff{READ}\u200b", "`shop,billing`"),
    ("'https://NODE/v1/watch'; https://NODE/v1\r", '"utf-8-sig"\r', f"{READ}\r\n", ""),
)
"""Each CA file is named after its encoding."""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    directory = tmp_path_factory.mktemp("node")
    authority = Authority.new(directory)
    pem = authority.file.read_text("ascii")
    for encoding in ("ascii", "utf-16", "utf-16-be", "utf-32", "utf-8-sig"):
        (directory / encoding).write_text(pem, encoding, newline="\r\n")
    tokens = directory / "tokens"
    tokens.touch(0o600)
    tokens.write_text(f"read {READ}\nwrite {WRITE}\n")
    host = reserve_address()
    options = ["--token-file", str(tokens), "--http", authority.pair("n", host).endpoint(host, 8080)]
    with closing(NodeProcess("n", host, directory, options=options)) as process:
        process.spawn()
        until(lambda: "Open http" in process.output, TIME_MAX_S, "the node has started")
        client = Nodes([f"https://{host}:8080"], WRITE, TIME_MAX_S, str(authority.file))
        client.set({"shop": {"checkout": True}, "billing": {"invoices": True}})
        yield process


@pytest.fixture(params=["watch", "typescript"])
def start(request, node, tmp_path):
    def start_driver(row):
        environ = dict(zip(VARIABLES, row, strict=True))
        environ["ONEVALUE_URL"] = environ["ONEVALUE_URL"].replace("NODE", f"{node.host}:8080")
        driver = Driver(request.param, FLAGS, environ, node.directory)
        driver.log = tmp_path / "log"
        driver.start()
        cleanup.callback(driver.stop)
        return driver

    with ExitStack() as cleanup:
        yield start_driver


@pytest.mark.parametrize("row", ROWS)
def test_the_program_reads_its_flags(start, row):
    driver = start(row)
    assert becomes_true(driver.has_flags, TIME_MAX_S), driver.log.read_text()


def test_the_ca_file_is_read_again_after_a_failed_verification(start, node, tmp_path):
    ca_file = Authority.new(tmp_path, "other").file
    driver = start(("https://NODE", str(ca_file), READ, ""))
    until(lambda: "ONEVALUE_CA_FILE" in driver.log.read_text(), TIME_MAX_S, "the program rejects the certificate")
    ca_file.write_bytes((node.directory / "authority.pem").read_bytes())
    assert becomes_true(driver.has_flags, TIME_MAX_S), driver.log.read_text()
