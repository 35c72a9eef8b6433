"""A company's busy day: how long a kill switch takes while other things happen, and what those things cost."""
