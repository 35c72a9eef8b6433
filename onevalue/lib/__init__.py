"""What knows nothing of OneValue: turns of the reactor, bases of services, bounded logs, text as people save it."""
