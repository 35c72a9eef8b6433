"""What all parts of OneValue share: errors, types, members, addresses, limits, secrets."""
