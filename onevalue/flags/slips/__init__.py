"""Find what is valid in a flag, but probably not what its author meant. This never changes what programs get."""
