"""The command `onevalue`. `main` finds the verb; `value`, `watch` and `cluster` have the verbs that ask a node."""
