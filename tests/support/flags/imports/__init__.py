"""Files of other services, and the comparison of their flags with ours."""
