"""The two stages of the GVM paper (arXiv 2505.02391): a pilot, and then a plan that divides the remaining budget.

Read `planning` first, and then what it calls: `beliefs` estimates each prompt's acceptance rate and gradient norm,
`coefficients` has the paper's formula, and `variance` predicts the result. `reference` reproduces the arithmetic of the
authors' code.

The paper's formulas:

    p and G from the pilot                    `beliefs.believe_pilot`; `believe` also uses earlier visits
    the gradient's variance, ∝ Σ G²/(n·p)     `variance.predicted_variance`
    the budget, n ∝ G/√(p + α/p^(β−1))        `coefficients.gvm_paper`, or `reference.reference_sizes`
"""
