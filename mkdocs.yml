# `make docs` copies the pages to build/manual as they lie in the repository, so that their links work in both places.
site_name: OneValue
docs_dir: build/manual
site_dir: build/site
use_directory_urls: false # a page keeps its depth, and so its relative links

theme:
  name: readthedocs
  highlightjs: false # it would be loaded from another site

extra_css: [docs/site.css]

validation:
  omitted_files: warn
  unrecognized_links: warn
  anchors: warn

nav:
  - Trying it:
      - README.md
      - docs/guides/production.md
      - docs/operations/layouts.md
      - docs/reference/guarantees.md
      - docs/reference/limits.md
      - docs/reference/glossary.md
      - All pages: docs/README.md
  - Developers:
      - docs/guides/feature-flags.md
      - docs/guides/targeting.md
      - docs/guides/git.md
      - docs/guides/rollouts.md
      - docs/guides/schemas.md
      - Programs:
          - docs/guides/python-client.md
          - docs/guides/providers.md
          - docs/guides/ofrep.md
          - docs/guides/value-file.md
          - docs/reference/failover.md
      - Recipes:
          - docs/recipes/haproxy.md
          - docs/recipes/nginx.md
          - docs/recipes/release.md
          - docs/recipes/chat.md
          - docs/recipes/node.md
          - docs/recipes/go.md
          - docs/recipes/php.md
          - docs/recipes/opentelemetry.md
      - Reference:
          - docs/reference/flags.md
          - docs/reference/rollouts.md
          - docs/reference/python.md
          - docs/reference/commands.md
          - docs/reference/http.md
          - docs/reference/promises.md
  - Product managers:
      - docs/guides/page.md
      - docs/guides/overrides.md
      - docs/operations/audit.md
  - Operators:
      - Installation:
          - docs/operations/systemd.md
          - docs/operations/kubernetes.md
          - docs/reference/options.md
          - docs/operations/cluster-names.md
          - docs/guides/flag-delivery.md
      - On call:
          - docs/operations/incidents.md
          - docs/operations/monitoring.md
          - docs/operations/receipts.md
          - docs/reference/receipt-reference.md
          - docs/guides/undo-and-reset.md
          - docs/operations/backup.md
          - docs/internals/drills.md
      - Security:
          - docs/operations/security.md
          - docs/operations/keys.md
          - docs/operations/access.md
          - docs/operations/tokens.md
          - docs/operations/token-reference.md
          - SECURITY.md
      - Upgrades:
          - docs/operations/upgrading.md
          - CHANGELOG.md
  - Contributors:
      - CONTRIBUTING.md
      - docs/internals/architecture.md
      - docs/internals/crdt.md
      - docs/internals/design-notes.md
      - docs/internals/gossip-wire.md
      - docs/reference/benchmarks.md
      - docs/internals/simulation.md
  - Rarely needed:
      - docs/extras/strict.md
      - docs/extras/once.md
      - docs/extras/redis.md
      - docs/extras/agent.md
      - docs/extras/serf-tools.md
      - docs/extras/original-program.md
