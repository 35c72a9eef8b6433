"""Lazy imports (PEP 810) for short commands, which otherwise spend much of their time on modules that they never use.

This needs Python 3.15. Only OneValue's own import statements become lazy, because a library may rely on the side
effects of its imports. The mode applies to the whole process, so only the command may set it, and never the client.
"""

import sys

_OWN_PREFIX = "onevalue."


def defer_imports() -> None:
    """From now on, load each module when one of its names is first used."""
    if sys.version_info >= (3, 15):
        sys.set_lazy_imports_filter(lambda importer, *_: str(importer).startswith(_OWN_PREFIX))
        sys.set_lazy_imports("all")


def finish_imports() -> None:
    """Load what `defer_imports` has left out, before hours of work. An upgrade could replace the files meanwhile."""
    if sys.version_info >= (3, 15) and sys.get_lazy_imports() == "all":
        sys.set_lazy_imports("normal")
        for module_name, module in sys.modules.copy().items():
            if module_name.startswith(_OWN_PREFIX):
                for name in dir(module):
                    getattr(module, name)
