"""The connection to the allocator: its client, the journal of requests, and the known rates that are sent to it."""
