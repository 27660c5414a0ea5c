"""Decide which rank stores each tensor that several ranks have. All ranks compute the same result."""

from __future__ import annotations

import collections
import itertools
from collections.abc import Mapping, Sequence
from typing import NamedTuple


class Holdings(NamedTuple):
    """The large tensors of one rank, by checksum."""

    sizes: Mapping[str, int]
    stored: frozenset[str]  # those that its packs have already


class Replicated(NamedTuple):
    """A tensor that `holders` have. `owner`, which is one of them, stores it."""

    owner: int
    holders: list[int]


def divide(ranks: Sequence[Holdings]) -> dict[str, Replicated]:
    """Divide the new bytes of replicated tensors evenly among their holders. A stored tensor keeps its owner."""
    counts = collections.Counter(itertools.chain.from_iterable(holdings.sizes for holdings in ranks))
    holders: dict[str, list[int]] = {key: [] for key, count in counts.items() if count > 1}
    owners: dict[str, int] = {}
    sizes: dict[str, int] = {}
    for rank, holdings in enumerate(ranks):
        owners |= dict.fromkeys(holdings.stored & holders.keys(), rank)
        for key in holdings.sizes.keys() & holders.keys():
            holders[key].append(rank)
            sizes[key] = holdings.sizes[key]
    loads = [0] * len(ranks)
    for key in sorted(holders.keys() - owners.keys(), key=lambda key: (-sizes[key], key)):
        owners[key] = min(holders[key], key=loads.__getitem__)
        loads[owners[key]] += sizes[key]
    return {key: Replicated(owners[key], holders[key]) for key in holders}
