"""One module per drill, with the fault that it injects into an `Exercise` and its checks. `catalogue` lists them."""
