"""Show what programs check, in the commands that read or change flags."""
