"""Generated histories of applications under a rollout, in virtual time. The judge's choices affect the programs."""
