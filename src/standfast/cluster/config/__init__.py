"""Validation, staging and cluster-wide activation of a new cluster.conf."""
