"""Exact gradient norms of single sequences and of their signed sums, for two-stage plans."""
