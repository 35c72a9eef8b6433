"""Flags in flagd's format: their definitions, their targeting rules, and the limits of flagd's providers."""
