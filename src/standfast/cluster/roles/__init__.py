"""Primaries and notifications of clones: their part of `apply` and `reconcile`."""
