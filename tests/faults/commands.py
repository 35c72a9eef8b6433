"""What the operator types during a fault of nodes, or has a Python program do."""

import json

from tests.conformance.world import SETUP_TIME_MAX_S, require

TURN_OFF = ("flag", ".shop.checkout", "off")

WRITER = """
import sys, onevalue
onevalue.get()
print("ready", flush=True)
sys.stdin.readline()
onevalue.patch({"shop": {"checkout": False}})
"""
"""A running program, such as a circuit breaker, that has used the first node before the fault."""


def _type(site, *words):
    done = site.typed(*words)
    assert done.status == 0, done.errors


def turn_off(site):
    _type(site, *TURN_OFF)


def turn_off_newer_flag(site):
    _type(site, "flag", ".shop.newer", "off")


def start_writer(site):
    site.writer = site.start_python(WRITER)
    require(lambda: "ready" in site.writer.output, "the writer has reached a node")


def turn_off_in_python(site):
    site.writer.write(b"\n")
    assert site.writer.wait(SETUP_TIME_MAX_S) == 0, site.writer.errors


def turn_off_at_each_node(site):
    for url in site.urls:
        _type(site, *TURN_OFF, "--url", url)


def apply_roll_out_and_ramp(site):
    (site.directory / "prod.json").write_text(json.dumps({"shop": {"coupon": "new"}}), "ascii")
    _type(site, "apply", "prod.json")
    _type(site, "rollout", ".shop.price=7", "--stages", "50%", "--every", "1s", "--check", "true")
    _type(site, "flag", ".shop.nav", "10%,50%", "--every", "1s", "--check", "true")
    shop = site.nodes[1].state()["value"]["shop"]
    assert shop["coupon"] == "new"
    assert shop["price"] == 7
    assert shop["nav"]["enabled_for"]["percent"] == 50
