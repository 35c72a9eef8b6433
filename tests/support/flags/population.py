"""1,000 users in four plans and five countries, of whom the first 20 are staff."""

from onevalue import FixedFlags

PLANS = ("free", "trial", "pro", "team")
COUNTRIES = ("DE", "AT", "FR", "US", "BR")
USERS = {
    f"u{number}": {
        "plan": PLANS[number % 4],
        "country": COUNTRIES[number % 5],
        "email": f"u{number}@{'shop' if number < 20 else 'mail'}.example",
    }
    for number in range(1000)
}
EVERYONE = frozenset(USERS)
STAFF = frozenset(f"u{number}" for number in range(20))


def users_with(document, name="shop.nav"):
    flags = FixedFlags(document)
    return {user for user, attributes in USERS.items() if flags.enabled(name, user=user, **attributes)}


def living_in(*countries):
    return {user for user, attributes in USERS.items() if attributes["country"] in countries}


def first_percent(percent):
    """Return the users whom a plain percentage of `shop.nav` selects."""
    return users_with({"shop": {"nav": {"enabled": True, "enabled_for": {"percent": percent}}}})
