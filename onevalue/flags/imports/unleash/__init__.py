"""Read the flags of one Unleash environment, from its client API or from an export. Start with converter.py."""
