"""An MkDocs hook that builds the site's navigation from docs/README.md, the manual's only index."""

import posixpath
import re
from collections.abc import MutableMapping
from pathlib import Path

INDEX = "docs/README.md"


def on_config(config: MutableMapping[str, object]) -> None:
    navigation: list[object] = ["README.md", {"All pages": INDEX}]
    _, *sections = (Path(__file__).parents[1] / INDEX).read_text("utf-8").split("\n## ")
    for section in sections:
        heading, _, entries = section.partition("\n")
        links = re.findall(r"\[(.+?)\]\((.+?)\)", entries)
        navigation.append({heading: [{title: posixpath.normpath(f"docs/{path}")} for title, path in links]})
    config["nav"] = navigation
