"""The style of plots and pages."""
