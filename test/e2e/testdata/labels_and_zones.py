"""Checks the warning about a leaked label, time zones, and the types of predicted classes."""

import warnings
from typing import Any

import numpy
import pandas
import weir
from weir.client import Answer

RECORDS = 400
rng = numpy.random.default_rng(3)


def warnings_of(name: str, frame: pandas.DataFrame, label: str) -> str:
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        weir.init(name, frame, label=label, settings={"train.epochs": 1})  # The setting skips the model comparison.
    return "\n".join(str(warning.message) for warning in caught)


prices = pandas.DataFrame({"area": rng.uniform(20, 90, RECORDS)})
prices["price"] = 10 * prices["area"] + rng.normal(0, 30, RECORDS)
prices["gross"] = (1.19 * prices["price"]).round(2)
for name in ("fresh", "cached"):  # The coordinator stores the profile of a table.
    found = warnings_of(name, prices, "price")
    assert found.startswith("column gross: ") and "target leakage" in found and "area" not in found, found

at = pandas.Timestamp("2025-01-01", tz="Asia/Tokyo") + pandas.to_timedelta(rng.integers(0, 9000, RECORDS), unit="h")
shifts = pandas.DataFrame({"at": at, "early": at.hour < 12})
weir.train(shifts, label="early", deploy="shifts", settings={"split.zone": "Asia/Tokyo"}).wait(quiet=True)
answer = weir.predict("shifts", shifts[["at"]])
assert weir.predict("shifts", pandas.DataFrame({"at": at.tz_localize(None)}))["probabilities"] == answer["probabilities"]

assert set(answer["label"]) == {"False", "True"}
assert (shifts["early"] == answer.labels()).mean() > 0.95
assert answer.probability(True) == answer.probability("True")

cases: list[tuple[list[str], list[Any]]] = [
    (["false", "true"], [False, True]),
    (["-1", "0", "9007199254740993"], [-1, 0, 2**53 + 1]),
    (["0.5", "1.0"], [0.5, 1.0]),
    (["007", "12"], ["007", "12"]),
    (["1", "other"], ["1", "other"]),
    (["1.1", "1.10"], ["1.1", "1.10"]),
]
for classes, values in cases:
    assert repr(Answer({"label": classes[-1:]}, "m", "1", "", "", classes).labels()) == repr(values[-1:]), classes
    assert repr(Answer({"label": classes}, "m", "1", "", "", classes).labels()) == repr(values), classes
