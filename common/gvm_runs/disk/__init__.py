"""Writing files on the run's volume, and their checksums."""
