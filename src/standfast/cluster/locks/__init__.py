"""Cluster-wide locks for applications. See docs/dev/decisions/application-locks.md."""
