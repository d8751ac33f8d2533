"""The learner as a process: how it waits, runs background tasks, ends, and says why."""
