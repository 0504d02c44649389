"""Replicated node attributes."""
