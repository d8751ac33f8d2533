"""`gvm plan`: its options and tables. `gvm_checks.plan` has the estimates."""
