"""`gvm samples`: what the model wrote, and how it was judged."""
