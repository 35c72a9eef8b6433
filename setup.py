"""Metadata, dependencies and packages of OneValue; settings of the checks live in pyproject.toml."""

import runpy
import shutil
from pathlib import Path

from setuptools import find_packages, setup
from setuptools.command.build_py import build_py

HERE = Path(__file__).parent
VERSIONS = runpy.run_path(str(HERE / "onevalue" / "common" / "version.py"))
VERSION: str = VERSIONS["version_of"](HERE)


class BuildPackage(build_py):
    """Build the package, and record its version there: where it is installed, git cannot tell it."""

    def run(self) -> None:
        """Copy the modules, and write the record beside them. See `Command.run`."""
        if not self.editable_mode:  # setuptools never cleans build/lib, so wheels would keep deleted modules
            for package in ("onevalue", "twisted"):
                shutil.rmtree(Path(self.build_lib) / package, ignore_errors=True)
        super().run()
        if not self.editable_mode:  # a clone that is installed as it is changes with each commit
            (Path(self.build_lib) / "onevalue" / VERSIONS["RECORD"]).write_text(f"{VERSION}\n", encoding="ascii")


setup(
    name="onevalue",
    version=VERSION,
    cmdclass={"build_py": BuildPackage},
    description="A distributed one-value database: one value, the same on every host of a fleet.",
    long_description=(HERE / "README.md").read_text(encoding="utf-8"),
    long_description_content_type="text/markdown",
    license="MIT",
    python_requires=">=3.11",
    # Without package_dir an editable install hides the plugin; find_packages() alone would drop twisted.plugins
    # silently, and an __init__.py under twisted/ would overwrite Twisted's own.
    package_dir={"": "."},
    packages=[*find_packages(str(HERE), include=["onevalue*"]), "twisted.plugins"],
    package_data={"onevalue": ["py.typed"], "onevalue.features.page": ["browser/*"]},
    entry_points={"console_scripts": ["onevalue=onevalue.cli.main:main"]},
    install_requires=[
        "twisted[tls]>=24.11,<27",  # web/server/ uses private names: run the tests before you raise the bound
        "pyopenssl>=24",
        "service-identity>=23.1",  # whether a certificate is for an address
        "klein>=24.8",
        "treq>=24.9",
        "hyperlink>=21",  # the URLs that treq takes
        "werkzeug>=3",  # the errors of Klein's routes
        "zope-interface>=6.2",  # Twisted's interfaces
        "msgpack>=1.0.5",
        "cryptography>=42",
        "prometheus-client>=0.20",
        "google-re2>=1.1",  # tags of queries: Python's own re can be stalled for ever by one pattern
        "shtab>=1.14",  # `onevalue completion`; one file of Python without dependencies, loaded by that verb alone
    ],
    extras_require={
        # The rules of feature flags, for --ofrep. Another major version may give a flag to other users.
        "flags": ["openfeature-flagd-core>=2,<3"],
        "schema": ["jsonschema-rs>=0.60"],  # for --schema
        "test": [
            "pytest>=8",
            "pytest-twisted>=1.14",
            "coverage>=7",
            "pytest-cov>=7",
            "pytest-xdist>=3",
            "hypothesis>=6.100",
            "matplotlib>=3.8",
            "schemathesis>=4.32",
            "jsonschema-rs>=0.60",  # which it is built upon; and as for schema
            "pyyaml>=6",
            "selenium>=4.20",  # the live page in a real browser
            "axe-core-python>=0.1",  # rules of accessibility: it has axe-core's script in it
            "openfeature-provider-flagd>=0.6",  # feature flags from the file of --value-file
            "openfeature-provider-ofrep>=0.3",  # the same by --ofrep
            "openfeature-flagd-core>=2,<3",  # as for flags
            "django>=5",  # the examples of docs/python-client.md, likewise the next
            "fastapi>=0.110",
            "flask>=3",
            "httpx>=0.27",  # FastAPI's client for tests
            "redis>=8.2",  # clients of --redis
            "txredisapi>=1.6",  # likewise
        ],
        "lint": ["build", "mypy>=1.11", "mypy-zope>=1.0.7", "ruff>=0.6", "types-pyyaml", "types-setuptools"],
        "fuzz": ["atheris>=3.0"],
        "plot": ["matplotlib>=3.8"],  # the pictures of `onevalue simulate`
    },
    classifiers=[
        "Framework :: Twisted",
        "Operating System :: POSIX :: Linux",
        "Operating System :: MacOS",
        "Operating System :: Microsoft :: Windows",  # the command and the clients
        "Programming Language :: Python :: 3",
        "Programming Language :: Python :: 3.11",
        "Programming Language :: Python :: 3.12",
        "Programming Language :: Python :: 3.13",
    ],
    zip_safe=False,
)
