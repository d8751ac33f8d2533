"""How many samples each prompt gets: prices, stopping rules, exact plans and estimates. Pure functions only."""
