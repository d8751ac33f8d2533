"""Checks that a teacher suits the policy, and queries a teacher on a server. The engine runs a local teacher."""
