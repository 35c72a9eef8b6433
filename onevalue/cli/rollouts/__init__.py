"""`onevalue rollout`. The node's part is in features/rollouts/."""
