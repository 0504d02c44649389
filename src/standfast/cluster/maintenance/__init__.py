"""Maintenance mode. See docs/decisions/0054-maintenance-mode.md."""
