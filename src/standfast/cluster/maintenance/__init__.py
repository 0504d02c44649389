"""Suspends and resumes management, for maintenance mode and for a freeze. See docs/dev/decisions/maintenance-mode.md."""
