# A notebook cell that follows testdata/flats/flats.py, and uses its names.
# ruff: noqa: F821
import pandas

frame = pandas.read_csv("flats.csv")
submitted, here = flats.submit(frame).wait(quiet=True), flats.run(frame)
print(submitted["digest"], here["digest"], submitted["mean"] == here["mean"] == describe(clean(frame, 10))["mean"])
