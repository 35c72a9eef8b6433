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
      - docs/production.md
      - docs/layouts.md
      - docs/guarantees.md
      - docs/limits.md
      - docs/glossary.md
      - All pages: docs/README.md
  - Developers:
      - docs/feature-flags.md
      - docs/git.md
      - docs/rollouts.md
      - docs/ramps.md
      - docs/schemas.md
      - Programs:
          - docs/python-client.md
          - docs/providers.md
          - docs/ofrep.md
          - docs/value-file.md
          - docs/failover.md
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
          - docs/flag-reference.md
          - docs/rollout-reference.md
          - docs/apply-reference.md
          - docs/python-reference.md
          - docs/command.md
          - docs/http.md
          - docs/promises.md
  - Product managers:
      - docs/page.md
      - docs/overrides.md
      - docs/audit.md
  - Operators:
      - Installation:
          - docs/systemd.md
          - docs/kubernetes.md
          - docs/options.md
          - docs/cluster-names.md
          - docs/flag-delivery.md
      - On call:
          - docs/operating.md
          - docs/monitoring.md
          - docs/receipts.md
          - docs/receipt-reference.md
          - docs/undo-and-reset.md
          - docs/backup.md
          - docs/drills.md
      - Security:
          - docs/security.md
          - docs/keys.md
          - docs/access.md
          - docs/tokens.md
          - docs/token-reference.md
          - SECURITY.md
      - Upgrades:
          - docs/upgrading.md
          - CHANGELOG.md
  - Contributors:
      - CONTRIBUTING.md
      - docs/architecture.md
      - docs/crdt.md
      - docs/internals.md
      - docs/gossip-wire.md
      - docs/benchmarks.md
      - docs/simulation.md
  - Rarely needed:
      - docs/strict.md
      - docs/once.md
      - docs/redis.md
      - docs/agent.md
      - docs/serf-tools.md
      - docs/original-program.md
