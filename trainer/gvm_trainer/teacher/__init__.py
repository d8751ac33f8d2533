"""Checks that a teacher suits the policy, and asks one on a server. The engine runs one that the learner loads."""
