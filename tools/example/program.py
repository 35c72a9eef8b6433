"""A program that follows two flags of `make demo`, through the third node. Ctrl-C stops it."""

import onevalue

flags = onevalue.Nodes(["127.0.0.1:8082"]).watch()
for _ in flags:
    checkout = "open" if flags.enabled("shop.checkout", default=False) else "closed"
    users = sum(flags.enabled("shop.new_navigation", user=number) for number in range(1000))
    print(f"the checkout is {checkout}; {users} of 1000 users see the new menu", flush=True)
