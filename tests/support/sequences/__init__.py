"""Random sequences of commands on one project, checked against what the sampler has seen."""
