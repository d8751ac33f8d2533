"""The paper's schedule: a pilot, a plan made from its results and gradient norms, and a second stage."""
