"""Scheduling of clones: which copies run, rolling changes, and requests for a whole clone."""
