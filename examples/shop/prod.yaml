shop:
  checkout: true                # a kill switch
  gift_wrap:                    # a feature, launched by rules
    enabled: true
    enabled_for:
      rules:
        staff: {plan: staff}
  order_limit: 5                # a setting: tins per order
  wholesale: {enabled: true, enabled_for: {}}
  exceptions:
    order_limit: {wholesale: 50}
  margin_percent: 40            # not listed below, so browsers cannot read it
  browser_flags: [checkout, gift_wrap, order_limit]
