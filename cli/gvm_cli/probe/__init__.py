"""`gvm probe`: forecast what allocation saves on a job."""
