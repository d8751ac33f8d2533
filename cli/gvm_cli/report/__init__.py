"""`gvm report`: one run as a page and plots."""
