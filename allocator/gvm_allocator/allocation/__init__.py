"""How many samples each prompt gets. Nothing here reads or writes a file.

Each of our two methods has a folder that can be read without the other: `select/` (gvm_auto) and `two_stage/`
(gvm_paper). Both build on `estimates/`. gvm_auto implements `interface`, as do uniform and the policies of installed
packages, which `policies/` finds and checks. `rules` answers a learner's request with such a policy's decision, from
the job's `posterior`.
"""
