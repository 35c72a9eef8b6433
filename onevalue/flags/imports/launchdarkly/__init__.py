"""Read the data that LaunchDarkly's server SDKs get from /sdk/latest-all. Start with converter.py."""
