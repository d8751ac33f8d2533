"""The settings that a run tunes itself by what samples cost. `tuner` applies the pure rules beside it."""
