"""A job in one of Kueue's queues. Pure.

The operator creates the Workload. Kueue sets its condition Admitted, and Evicted when it wants the quota back. The
operator then stops all pods and returns the reservation, and Kueue queues the Workload again. When the job ends, the
operator sets the condition Finished. Only `quota` decides on changes to the Workload.
"""
