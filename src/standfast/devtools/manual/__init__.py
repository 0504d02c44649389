"""Generates man pages and shell completions from the command declarations and the agents' metadata."""
