"""Suspends and resumes management, for maintenance mode and for a freeze. See docs/decisions/0054-maintenance-mode.md."""
