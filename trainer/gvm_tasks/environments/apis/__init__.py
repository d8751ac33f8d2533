"""The interfaces through which an agent asks for turns.

Each has a module with two functions: `read` translates a request's body into a `ChatRequest`, and `write` translates
the policy's turns into the reply. They read a request as `vllm serve` does, so that the policy gets the same prompt in
training as when it is served. A turn is complete before its reply begins, so a stream has each text in one piece.
"""
