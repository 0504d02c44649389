"""Clones with replicated data: the replication record and the promotion rule."""
