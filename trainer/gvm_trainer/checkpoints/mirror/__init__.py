"""`storage.mirror`: a copy of the run in an object store, with the same layout as the run directory."""
