"""Checks A/B test verdicts, read as JSON from standard input, against SciPy."""

import json
import math
import sys
from typing import Any

import numpy as np
from numpy.testing import assert_allclose
from scipy import integrate, optimize, stats

BUCKET_WIDTH = 1 / 16  # relative to the value
TIGHTEST = 10_000  # the sample size for which the boundary is tuned


def check_caps(pooled: np.ndarray, winsorized: dict[str, Any]) -> None:
    """Checks that each cap is an observed value at or beyond SciPy's, and at most two buckets past SciPy's farthest cap."""
    share = (min(len(pooled) // 100, int((pooled != np.median(pooled)).sum()) // 10) + 0.5) / len(pooled)
    exact = stats.mstats.winsorize(pooled, limits=(share, share))
    farthest = np.abs(exact - exact.mean()).max() + 2 * BUCKET_WIDTH * np.abs(exact).max()
    for sign, cap in ((1, winsorized["Upper"]), (-1, winsorized["Lower"])):
        if cap is not None:
            assert cap in pooled and (sign * exact).max() <= sign * cap and abs(cap - exact.mean()) <= farthest, cap


def boundary(n: int, alpha: float) -> float:
    """Returns the z score at which the normal mixture of likelihood ratios reaches 1/alpha, by numerical integration."""
    tuning = -2 * math.log(alpha)
    scale = math.sqrt(n * (tuning + math.log(tuning) + 1) / TIGHTEST)

    def mixture(z: float) -> float:
        density = integrate.quad(lambda mean: math.exp(mean * z - mean**2 / 2 - (mean / scale) ** 2 / 2), -20, 30)[0]
        return density / (scale * math.sqrt(2 * math.pi))

    return optimize.brentq(lambda z: mixture(z) - 1 / alpha, 0, 10, xtol=1e-12)


def check(example: dict[str, Any]) -> None:
    old, new = (np.array(values, dtype=float) for values in example["Values"])
    verdict, winsorized = example["Verdict"], example["Winsorized"]
    assert verdict["interval"], verdict["text"]
    assert_allclose([verdict["sums"][arm]["mean"] for arm in ("control", "treatment")], [old.mean(), new.mean()], rtol=1e-9)
    if winsorized:
        pooled, limits = np.concatenate([old, new]), (winsorized["Lower"], winsorized["Upper"])
        check_caps(pooled, winsorized)
        assert (pooled.clip(*limits) != pooled).sum() == winsorized["Capped"]
        old, new = old.clip(*limits), new.clip(*limits)
        assert_allclose([winsorized[arm]["Mean"] for arm in ("Control", "Treatment")], [old.mean(), new.mean()], rtol=1e-9)
    difference = new.mean() - old.mean()
    error = difference / stats.ttest_ind(new, old, equal_var=False).statistic
    half = error * boundary(min(len(old), len(new)), 1 - example["Confidence"])
    # The tolerance is that of the numerical integration.
    assert_allclose([verdict["low"], verdict["high"]], [difference - half, difference + half], rtol=0, atol=1e-6 * half)
    assert verdict["outcome"] == ("better" if difference > half else "worse" if difference < -half else "not yet")


examples = json.load(sys.stdin)
for one in examples:
    check(one)
capped = sum(one["Winsorized"] is not None for one in examples)
assert 0 < capped < len(examples)
print(f"{len(examples)} verdicts agree, {capped} of them winsorized")
