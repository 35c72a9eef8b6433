# The settings of three teams, for `make demo`. Edit them, then: onevalue diff tools/example/settings.yaml
shop:
  banner: Free shipping until Sunday
  checkout: true
  currencies: [EUR, GBP, USD]
  guest_orders: true
  maintenance: false
  release: v2.14.0
  reviews: true
  theme: winter
  cart:
    items_max: 50
    reminder_after_h: 24
    ttl_days: 14
  new_navigation:
    description: The new menu
    enabled: true
    enabled_for:
      percent: 25
      users: {acme: true}
  one_click:
    state: ENABLED
    variants: {"on": true, "off": false}
    defaultVariant: "off"
    targeting:
      if: [{and: [{var: has_card}, {"==": [{var: country}, DE]}]}, "on"]
    metadata: {description: Buy with a saved card, owner: growth}
  limits:
    api_burst: 2400
    api_rps: 800
    login_rps: 5
    upload_mb: 20
    uploads_per_h: 30
  log:
    level: info
    sample_rate: 0.1
payments:
  apple_pay: true
  invoices: true
  payouts: true
  provider: stripe
  refunds: true
  release: v5.3.1
  three_d_secure: true
  fraud:
    blocked_countries: []
    review_above_eur: 1500
    score_max: 80
    velocity_per_h: 10
  limits:
    daily_eur: 20000
    order_eur: 5000
    payout_eur: 250000
    refund_days: 30
  retries:
    attempts: 3
    backoff_s: 2
    timeout_s: 8
  log:
    level: warning
    sample_rate: 1
search:
  autocomplete: true
  indexing: true
  release: v1.9.4
  semantic: false
  spellcheck: true
  cache:
    size_mb: 512
    ttl_s: 300
  cluster:
    hosts: [es-1.internal, es-2.internal, es-3.internal]
    replicas: 2
    shards: 12
    timeout_ms: 250
  ranking:
    boost_in_stock: 1.5
    boost_new: 1.2
    model: ltr-2026-11
    results_max: 100
    stop_words: [a, an, the]
  log:
    level: info
    sample_rate: 0.05
  reindex_at: "03:00"
  synonyms_url: https://shop.example/synonyms.txt
