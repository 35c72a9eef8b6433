"""Test the marks that a node leaves in its data folder."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.store.journal.identity import DirectoryIdentity

OWN = DirectoryIdentity("web-1", "m1", "production", "blue")


class IdentityTests(SynchronousTestCase):
    """Who has used a folder last."""

    def test_each_differing_field_is_named(self) -> None:
        """Say by whom, where and in which cluster the folder was used."""
        for other, words in [
            (DirectoryIdentity("image", "m1", "production", "blue"), "by image"),
            (DirectoryIdentity("web-1", "m2", "production", "blue"), "on another machine"),
            (DirectoryIdentity("web-1", "m1", "staging", "green"), "in the cluster staging, with the label green"),
        ]:
            assert OWN.differences(other.text) == words

    def test_unknown_fields_do_not_differ(self) -> None:
        """Take folders of earlier releases for own ones, and clusters that get a name later."""
        for kept in ("", OWN.text, DirectoryIdentity("web-1").text, "{}", OWN.text[:9]):
            assert OWN.differences(kept) == ""
        assert DirectoryIdentity("web-1").differences(OWN.text) == ""
