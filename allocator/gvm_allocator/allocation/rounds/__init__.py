"""Policy gvm: sample a prompt in rounds, for as long as its next sample is worth a price.

Read `policy` first, and then what it calls: `gains` computes the benefit of a next sample and `total_cost` its cost,
`rules` turns both and a price into stopping rules, `price` finds the price that meets the budget, and `comparing` pays
for pairs of responses to compare. `rates` estimates acceptance rates from discounted results and one of the `priors/`.
Every policy except gvm_auto and gvm_select gets these estimates.
"""
