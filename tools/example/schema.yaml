# The schema of settings.yaml. The page shows each `description` and `x-owner`.
title: The demo shop
type: object
properties:
  shop:
    description: The web shop
    x-owner: storefront
    properties:
      banner: {type: string, maxLength: 80, description: Shown above every page}
      checkout: {type: boolean, description: Customers can place orders}
      currencies: {type: array, description: Offered at checkout}
      guest_orders: {type: boolean, description: Orders without an account}
      maintenance: {type: boolean, description: Shows the maintenance page}
      release: {$ref: "#/$defs/release"}
      reviews: {type: boolean, description: Reviews on product pages}
      theme: {enum: [default, winter, sale], description: The seasonal look}
      cart:
        properties:
          items_max: {type: integer, minimum: 1, description: Items in one cart}
          reminder_after_h: {type: integer, minimum: 1, description: Hours until the reminder mail}
          ttl_days: {type: integer, minimum: 1, description: Days until a cart is deleted}
      limits:
        properties:
          api_burst: {type: integer, minimum: 1, description: Requests in one burst}
          api_rps: {type: integer, minimum: 1, maximum: 5000, description: Requests per second and client}
          login_rps: {type: integer, minimum: 1, description: Logins per second and address}
          upload_mb: {type: integer, minimum: 1, description: The largest upload}
          uploads_per_h: {type: integer, minimum: 0, description: Per customer}
      log: {$ref: "#/$defs/log"}
  payments:
    description: Charges and refunds
    x-owner: billing
    properties:
      apple_pay: {type: boolean, description: Offer Apple Pay}
      invoices: {type: boolean, description: Businesses can pay by invoice}
      payouts: {type: boolean, description: Daily payouts to sellers}
      provider: {enum: [stripe, adyen], description: Takes card payments}
      refunds: {type: boolean, description: Support can issue refunds}
      release: {$ref: "#/$defs/release"}
      three_d_secure: {type: boolean, description: Ask the bank to confirm cards}
      fraud:
        properties:
          blocked_countries: {type: array, description: ISO codes of refused cards}
          review_above_eur: {type: integer, minimum: 0, description: Larger orders are reviewed}
          score_max: {type: integer, minimum: 0, maximum: 100, description: Higher risk scores are declined}
          velocity_per_h: {type: integer, minimum: 1, description: Attempts per card and hour}
      limits:
        properties:
          daily_eur: {type: integer, minimum: 1, description: Per customer and day}
          order_eur: {type: integer, minimum: 1, description: The largest order}
          payout_eur: {type: integer, minimum: 1, description: The largest payout}
          refund_days: {type: integer, minimum: 1, description: Days in which refunds are possible}
      retries:
        properties:
          attempts: {type: integer, minimum: 1, maximum: 10, description: Attempts per charge}
          backoff_s: {type: number, minimum: 0, description: The first pause}
          timeout_s: {type: number, minimum: 1, description: Per call to the provider}
      log: {$ref: "#/$defs/log"}
  search:
    description: Product search
    x-owner: discovery
    properties:
      autocomplete: {type: boolean, description: Suggestions while typing}
      indexing: {type: boolean, description: New products are indexed}
      release: {$ref: "#/$defs/release"}
      semantic: {type: boolean, description: Vector search as a fallback}
      spellcheck: {type: boolean, description: Corrects misspelt queries}
      reindex_at: {type: string, description: Start of the nightly reindex}
      synonyms_url: {type: string, description: Reloaded every hour}
      cache:
        properties:
          size_mb: {type: integer, minimum: 1, description: Per host}
          ttl_s: {type: integer, minimum: 0, description: How long results are cached}
      cluster:
        properties:
          hosts: {type: array, minItems: 1, description: The search servers}
          replicas: {type: integer, minimum: 0, description: Copies of each shard}
          shards: {type: integer, minimum: 1, description: Applies at the next reindex}
          timeout_ms: {type: integer, minimum: 1, description: Per query}
      ranking:
        properties:
          boost_in_stock: {type: number, description: Factor for products in stock}
          boost_new: {type: number, description: Factor for new products}
          model: {type: string, description: The ranking model}
          results_max: {type: integer, minimum: 1, description: Results per query}
          stop_words: {type: array, description: Ignored in queries}
      log: {$ref: "#/$defs/log"}
$defs:
  release: {type: string, pattern: "^v[0-9]", description: The version that hosts run}
  log:
    properties:
      level: {enum: [debug, info, warning, error], description: Lower levels are dropped}
      sample_rate: {type: number, minimum: 0, maximum: 1, description: Share of requests that are traced}
