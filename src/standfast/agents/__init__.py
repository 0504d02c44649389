"""The built-in resource agents and fence agents."""
