"""Finds the files of a data set and reads their rows exactly as they are written, one row at a time.

`datasets` does not parse them, because its type inference changes answers: it reads "012" and "2020-01-01" as a number
and a date, and integers beyond 64 bits as floats.
"""
