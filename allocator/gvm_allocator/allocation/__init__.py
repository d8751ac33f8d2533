"""How many samples each prompt gets. Nothing here reads or writes a file.

Each of our three methods has a folder that can be read without the others: `select/` (gvm_auto, gvm_select), `rounds/`
(policy gvm) and `two_stage/` (the paper's plan). They build on `estimates/`, and the first two implement `interface`.
`policies/` has the public names and the policies of other papers. `stopping_rules` answers a learner's request with a
policy's decision, and `realised` measures the error afterwards. Both read a job's `posterior`.
"""
