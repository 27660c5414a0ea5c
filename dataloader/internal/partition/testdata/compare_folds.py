import json
import sys

import numpy as np
from sklearn import model_selection as m


def counts(tests, y):
    return np.array([np.bincount(y[test], minlength=3) for test in tests])


def deviation(table):
    return np.abs(table / table.mean(axis=0) - 1).mean()


def compare(case):
    y, groups = np.array(case["strata"]), np.array(case["groups"])

    def ours(name):
        return counts([np.array(case[name]) == fold for fold in range(5)], y)

    def theirs(splitter, *groups):
        return counts([test for _, test in splitter.split(y, y, *groups)], y)

    assert (np.sort(ours("stratified"), axis=0) == np.sort(theirs(m.StratifiedKFold(5)), axis=0)).all()
    assert sorted(ours("plain").sum(axis=1)) == sorted(theirs(m.KFold(5)).sum(axis=1))
    held = counts([np.array(case["held"]) == 1], y)
    assert np.abs(held - theirs(m.StratifiedShuffleSplit(1, test_size=0.2, random_state=0))).max() <= 1
    return [
        deviation(ours("grouped").sum(axis=1)),
        deviation(theirs(m.GroupKFold(5), groups).sum(axis=1)),
        deviation(ours("both")),
        deviation(theirs(m.StratifiedGroupKFold(5), groups)),
    ]


deviations = [compare(case) for case in json.load(sys.stdin)]
grouped, their_grouped, both, their_both = np.mean(deviations, axis=0)
print(f"mean relative imbalance: grouped {grouped:.4f} ({their_grouped:.4f}), stratified {both:.4f} ({their_both:.4f})")
assert grouped <= their_grouped + 0.005 and both <= their_both + 0.005
