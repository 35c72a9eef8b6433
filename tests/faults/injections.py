"""The ways to break a `Deployment`. Each returns once its fault is in effect."""

import shutil
import time
from base64 import b64encode
from contextlib import closing
from itertools import combinations
from random import Random

from tests.conformance.world import require
from tests.lab.certificates import Authority
from tests.lab.disks import FailingDisk, fill, small_disk

SECONDS_PER_DAY = 86400
SHORT_LIFE_S = 60  # of a secret that must last until all readers have connected
PASSING_PACKET_SIZE_MAX = 256  # more than a probe has, and less than any write of the command
TUNNEL_PACKET_SIZE_MAX = 1200  # small writes pass, and so does the announcement of a large write


def set_variables(site, **variables):
    site.variables |= variables


def replace_read_token(site):
    site.set_read_token("the-next-read-token-of-tests")
    site.reload_nodes()


def issue_token(site, *options):
    created = site.command("token", "create", "shop", *options)
    assert created.status == 0, created.errors
    site.variables["ONEVALUE_TOKEN"] = created.output.strip()


def issue_short_lived_token(site):
    issue_token(site, "--expires", f"{SHORT_LIFE_S}s")


def revoke_token(site):
    revoked = site.command("token", "revoke", "shop")
    assert revoked.status == 0, revoked.errors


def await_expiry(_site):
    time.sleep(SHORT_LIFE_S)


def renew_certificate(site):
    old = site.nodes[0].certificate()
    site.certify_nodes(site.authority)
    site.reload_nodes()
    require(lambda: all(node.certificate() != old for node in site.nodes), "the nodes serve the new certificate")


def expire_certificate(site):
    site.certify_nodes(site.authority, days=10 / SECONDS_PER_DAY)
    site.reload_nodes()
    require(site.balancer.has_no_member, "the proxy drops all nodes")


def change_authority(site):
    authority = Authority.new(site.directory, "next-authority")
    site.operator_ca_file = authority.file
    site.certify_nodes(authority)
    site.reload_nodes()
    require(site.balancer.has_no_member, "the proxy drops all nodes")


def give_proxy_short_lived_certificate(site):
    site.certify_proxy(days=SHORT_LIFE_S / SECONDS_PER_DAY)
    restart_proxy(site)
    require(site.balancer.is_on_first_member, "the proxy uses only n1")


def give_proxy_expired_certificate(site):
    site.certify_proxy(days=-1)
    restart_proxy(site)


def restart_proxy(site):
    site.balancer.restart(site.directory)


def kill_proxy(site):
    site.balancer.kill()


def silence_dns(site):
    site.dns.delay_s = None


def slow_down_dns(site):
    site.dns.delay_s = 9


def power_off_node(site):
    first, *others = site.nodes
    first.machine.unplug()
    first.close()
    site.balancer.send_to(others)


def power_off_two_nodes(site):
    for node in site.nodes[:2]:
        node.machine.unplug()
        node.close()


def freeze_node(site):
    site.nodes[0].process.signal("STOP")


def partition_node(site):
    first, *others = (node.machine for node in site.nodes)
    site.network.partition([first], others)


def partition_all_nodes(site):
    for one, other in combinations(site.nodes, 2):
        site.network.partition([one.machine], [other.machine])


def drop_large_packets(site, size_max=PASSING_PACKET_SIZE_MAX):
    first, *others = (node.machine for node in site.nodes)
    first.drop_large_packets([other.address for other in others], size_max)
    for other in others:
        other.drop_large_packets([first.address], size_max)


def make_node_stale(site, size_max=TUNNEL_PACKET_SIZE_MAX):
    drop_large_packets(site, size_max)
    site.write("PATCH", {"shop": {"newer": True}, "banner": _large_text(0)})


def write_on_both_sides(site):
    make_node_stale(site)
    for seed in (1, 2, 3):  # its generation stays the highest, even after the switch
        assert site.nodes[0].request("PATCH", "/v1/value", {"stranded": _large_text(seed)}).status == 200


def _large_text(seed):
    return Random(seed).randbytes(2 * TUNNEL_PACKET_SIZE_MAX).hex()


def mount_small_disk(site):
    site.nodes[0].disk = site.directory / "disk"
    site.cleanup.enter_context(small_disk(site.nodes[0].disk))


def mount_failing_disk(site):
    site.nodes[0].disk = site.directory / "disk"
    site.failing_disk = site.cleanup.enter_context(closing(FailingDisk(site.directory / "image", site.nodes[0].disk)))


def fill_disk(site):
    fill(site.nodes[0].disk)


def fail_disk(site):
    site.failing_disk.fail()


def hang_disk(site):
    site.cleanup.enter_context(site.failing_disk.hanging())


def remove_data_directory(site):
    site.nodes[0].data_dir.rename(site.directory / "removed")


def replace_disk(site):
    node = site.nodes[0]
    node.close()
    shutil.rmtree(node.data_dir)
    node.spawn()


def restart_node_with_another_key(site):
    node = site.nodes[0]
    node.process.terminate()
    site.write_secret(f"{node.name}.gossip-key", b64encode(b"another key, for only one node..").decode())
    node.spawn()


def freeze_readers(site):
    for reader in site.readers:
        reader.process.signal_group("STOP")


def unplug_readers(site):
    """Take them one by one, because streams that end together look like a proxy's failure."""
    for price, reader in enumerate(site.readers, 1):
        reader.machine.unplug()
        site.write("PATCH", {"shop": {"price": price}})  # the proxy's timeout begins with unacknowledged data
        time.sleep(2)
