"""What the operator types during a fault of nodes."""

import json

TURN_OFF = ("flag", ".shop.checkout", "off")


def _type(site, *words):
    done = site.typed(*words)
    assert done.status == 0, done.errors


def turn_off(site):
    _type(site, *TURN_OFF)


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
