"""`gvm status`: jobs in a cluster."""
