"""The time from a write at one server to a watcher at another, beside etcd and Consul. Start with measurements.py."""
