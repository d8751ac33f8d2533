"""How soon collapses are found in real runs, and how much going back rescues."""
