"""Resolve standard argument names to the original ones, which clusters of every release accept."""

from collections.abc import Mapping
from typing import Any, TypeVar

T = TypeVar("T")

OPTIMIZER = {"learning_rate": "rate"}
CANARY = {"max_regression": "worse", "max_latency_ratio": "slower"}


def either(name: str, value: T | None, original_name: str, original: T | None) -> T | None:
    """Return the value of an argument that has two names, or None if neither is set."""
    if value is not None and original is not None:
        raise TypeError(f"{name} and {original_name} are the same argument; pass only {name}")
    return original if value is None else value


def resolve(settings: Any, names: Mapping[str, str]) -> Any:
    """Return a mapping of settings with the original names as keys. Any other value is returned unchanged."""
    if not isinstance(settings, Mapping):
        return settings
    resolved = dict(settings)
    for name, original in names.items():
        if name in resolved:
            resolved[original] = either(name, resolved.pop(name), original, resolved.get(original))
    return resolved
