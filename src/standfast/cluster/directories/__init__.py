"""Which copies of a `directory` resource may be served, and who sends to whom."""
