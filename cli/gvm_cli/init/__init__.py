"""`gvm init`: create a short, commented and valid job file."""
