# `make docs` copies the pages to build/manual as they lie in the repository, so that their links work in both places.
site_name: OneValue
docs_dir: build/manual
site_dir: build/site
use_directory_urls: false # a page keeps its depth, and so its relative links

theme:
  name: readthedocs
  highlightjs: false # it would be loaded from another site

extra_css: [docs/site.css]

not_in_nav: /docs/internals/ # CONTRIBUTING.md lists the design notes

validation:
  omitted_files: warn
  unrecognized_links: warn
  anchors: warn

hooks: [tools/site_navigation.py] # the navigation is docs/README.md
