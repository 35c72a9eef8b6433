"""Test the pause of the garbage collector."""

import gc

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.garbage import uncollected


class UncollectedTests(SynchronousTestCase):
    """The collector is afterwards as it was."""

    def test_it_collects_again_after_an_error(self):
        with pytest.raises(ImportError), uncollected():
            raise ImportError
        assert gc.isenabled()

    def test_the_next_collections_do_not_look_at_the_new_objects(self):
        with uncollected():
            new = [[]]
        assert not any(each is new for generation in (0, 1) for each in gc.get_objects(generation))

    def test_an_inner_block_does_not_end_the_pause(self):
        with uncollected():
            with uncollected():
                pass
            assert not gc.isenabled()
