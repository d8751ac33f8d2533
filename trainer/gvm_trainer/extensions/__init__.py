"""The methods that a job's settings add to the loop. Only `factory` imports them."""
