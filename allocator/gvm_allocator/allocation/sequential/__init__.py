"""Sequential allocation: a stopping rule for every prompt.

`errors` predicts the error of the iteration's gradient, and `realised` measures it afterwards. For policy gvm, `gains`
computes the benefit of a prompt's next sample, `rules` turns benefits and a price into stopping rules, `price` finds
the price that meets the budget, and `comparing` pays for pairs of responses to compare.
"""
