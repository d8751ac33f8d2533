"""Grafana's dashboards as code. `python -m tools.dashboards DIR` writes them; nothing else imports the SDK."""
