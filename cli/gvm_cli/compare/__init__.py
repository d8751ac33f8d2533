"""`gvm compare`: compares several runs, and says what can be concluded."""
