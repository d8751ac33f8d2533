"""Finds the training rows that ask a held-out question of their own file, whatever instruction comes with it.

A row is a copy if one of the two contains the other, as `held_out` finds. If both have an instruction, they only share
a stretch of text, and so do two questions from one template. A stretch is the question itself if the rows that have it
agree in their answer, and if what remains on either side looks like an instruction, as `cuts` finds.
In doubt a row counts as a copy, because a row too few does less harm than a score that is too high.

`search` reads the data once into `rows` and their `phrases`, and then each `question` examines the rows like it.
"""
