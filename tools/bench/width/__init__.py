"""What many different commands and requests cost the node, on irregular documents. Start with `measurements`."""
