"""Sends the learner's weights to the running rollout servers, and checks that they arrived."""
