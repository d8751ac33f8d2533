"""One judgement of a run's health, which terminal, status, live page, report and model card all show. Pure."""
