"""How many more mixed groups the predictor's features find on real word problems. See results/prediction.md."""
