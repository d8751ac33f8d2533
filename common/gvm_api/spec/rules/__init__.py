"""Which settings do not fit together. Each rule is written once, for the models, the CRD and the job reference.

Checks that CEL cannot express, such as compiling a regular expression, are validators of the models.
"""

from gvm_api.spec.rules import allocation, data, hardware, objective

ACROSS_SECTIONS = (
    *data.ACROSS_SECTIONS,
    *objective.ACROSS_SECTIONS,
    *allocation.ACROSS_SECTIONS,
    *hardware.ACROSS_SECTIONS,
)
