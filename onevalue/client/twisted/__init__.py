"""The client for Twisted programs, which import it as `onevalue.client.Client`."""
