"""Temporary overrides (`onevalue set --for`): any surviving host expires them. Also the check for clock skew."""
