"""The document of every scenario: 400 keys of three teams. The programs belong to the team `shop`."""

PROGRAMS_TEAM = "shop"
CHECKOUT, SEARCH, BANNER = FOLLOWED = ("shop.checkout", "shop.search", "shop.banner")
"""Switches that are on at first, and that every program evaluates continuously."""

PERCENTAGE_FLAGS = 20


def audience(**entries):
    return {"enabled": True, "enabled_for": entries}


def trials(count):
    return {f"trial{number}": audience(percent=99 - number % 99) for number in range(count)}


def document():
    shop = {flag.removeprefix("shop."): True for flag in FOLLOWED}
    shop |= trials(PERCENTAGE_FLAGS)
    shop |= {f"option{number}": number % 3 == 0 for number in range(100)}
    shop |= {
        "nav": audience(percent=1),
        "by_plan": audience(plan={"pro": True}),
        "by_seats": audience(seats={"7": True, "2.5": True}),
        "by_beta": audience(beta={"true": True}, users={"acme": True}),
        "by_group": audience(groups={"beta": True}, users={"acme": True}),
        "price": 0,
    }
    ads = {f"slot{number}": number % 2 == 0 for number in range(100)}
    search = {f"limit{number}": 100 + number for number in range(400 - len(shop) - len(ads))}
    return {"shop": shop, "ads": ads, "search": search}
