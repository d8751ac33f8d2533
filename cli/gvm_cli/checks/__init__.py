"""What commands find out about a job, its model and data, and this machine, before anything runs."""
