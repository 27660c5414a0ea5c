"""Computes bins, PSI and the G-test with NumPy and SciPy, for the cases on standard input."""

import json
import sys
from typing import Any

import numpy as np
from scipy import stats


def number_edges(present: np.ndarray) -> np.ndarray:
    values, counts = np.unique(present, return_counts=True)
    masses = np.flatnonzero(counts * 10 > len(present))
    rest = present[~np.isin(present, values[masses])]
    bins = np.clip(len(rest) // 10, 1, 10) if len(masses) else 10
    # The offset keeps a product such as 0.3 * 1000 from being rounded up to the next rank.
    quantiles = np.quantile(rest, np.arange(1, bins + 1) / bins - 1e-9, method="inverted_cdf") if len(rest) else []
    return np.unique([*quantiles, *values[masses], *values[masses[masses > 0] - 1]])


def number_counts(values: np.ndarray, lowest: float, edges: np.ndarray) -> np.ndarray:
    present = values[~np.isnan(values)]
    inside = np.bincount(np.searchsorted(edges, present[present >= lowest], side="left"), minlength=len(edges) + 1)
    return np.array([(present < lowest).sum(), *inside, np.isnan(values).sum()])


def category_counts(values: np.ndarray, frequent: np.ndarray, bins: int) -> np.ndarray:
    missing = np.isnan(values)
    hashes = values[~np.isin(values, frequent) & ~missing].astype(np.int64) * 0x9E3779B1 % 2**32
    others = np.bincount(hashes * bins // 2**32, minlength=bins)
    return np.array([*((values == value).sum() for value in frequent), *others, missing.sum()])


def evaluate(case: dict[str, Any]) -> dict[str, float]:
    training, served = (np.array(case[name], dtype=np.float32) for name in ("Training", "Served"))
    present = training[~np.isnan(training)]
    if case["Category"]:
        values, counts = np.unique(present, return_counts=True)
        order = np.argsort(-counts, kind="stable")[:20]
        frequent = values[order][counts[order] >= max(10, len(training) // 100)]
        bins = int(np.clip((~np.isin(present, frequent)).sum() // 10, 1, 10))
        table = np.array([category_counts(sample, frequent, bins) for sample in (served, training)])
    else:
        table = np.array([number_counts(sample, present.min(), number_edges(present)) for sample in (served, training)])
    table = table[:, table.sum(axis=0) > 0]
    p, q = table + 0.5
    test = stats.chi2_contingency(table, correction=False, lambda_="log-likelihood")
    # PSI is the symmetric Kullback-Leibler divergence.
    return {"PSI": float(stats.entropy(p, q) + stats.entropy(q, p)), "P": float(test.pvalue)}


json.dump([evaluate(case) for case in json.load(sys.stdin)], sys.stdout)
