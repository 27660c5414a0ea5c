"""The `weight` of a `weir.Embedding`, which records what a constructor asks of a table that does not exist yet.

Every row of a table starts from the same distribution, so an initializer is recorded instead of run. It draws no random
numbers. An operation that cannot be expressed that way is recorded too, and refused.
"""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

import torch

_FROM_TABLE = (
    "a row is found by its value, not by its position; "
    "write the values and their vectors to a table, and set 'embeddings: {{{name}: {{from: TABLE}}}}' in the train step"
)
_SUPPORTED = "use torch.nn.init.uniform_, normal_, constant_ or zeros_ on the whole weight"
_SCALINGS = {"mul_": 1, "__imul__": 1, "div_": -1, "__itruediv__": -1, "__idiv__": -1}
"""The operations that multiply by a power of their argument."""


@dataclass(frozen=True)
class Initializer:
    """The values are `mean` plus `scale` times a number that is uniform within ±1, or standard normal."""

    distribution: str = "uniform"
    mean: float = 0.0
    scale: float = 0.05


@dataclass
class Requests:
    """What has been asked of a weight. The messages have a placeholder for the embedding's name."""

    initializer: Initializer = Initializer()
    ignored: str = ""  # The initializer was left as it was, so a new job is refused.
    error: str = ""  # The model would be another one.


class _UnknownCount(int):
    """The number of rows. It is 1 as a size, and NaN in arithmetic, which reveals the initializers that depend on it."""

    def _unknown(self, *_: object) -> Any:
        return math.nan

    __float__ = __add__ = __radd__ = __mul__ = __rmul__ = __truediv__ = __rtruediv__ = __pow__ = _unknown


class Weight(torch.nn.Parameter):
    """A parameter of shape [1, dimension] that stands for all rows. Its values are NaN, and are never used."""

    requests: Requests

    def __new__(cls, dimension: int, requires_grad: bool = True, requests: Requests | None = None) -> Weight:
        weight = torch.Tensor._make_subclass(cls, torch.full((1, dimension), math.nan, device="cpu"), requires_grad)
        weight.requests = requests or Requests()
        return weight

    def __reduce_ex__(self, protocol: object) -> Any:
        return Weight, (self.shape[1], self.requires_grad, self.final_requests())

    def __deepcopy__(self, memo: dict[int, Any]) -> Any:
        return memo.setdefault(id(self), Weight(self.shape[1], self.requires_grad, self.final_requests()))

    def final_requests(self) -> Requests:
        """Return a copy of the requests, including a change of the weight through a view, such as weight[0]."""
        if self._version and not self.requests.ignored:
            return dataclasses.replace(self.requests, ignored=f"a change to a part of its weight has no effect; {_SUPPORTED}")
        return dataclasses.replace(self.requests)

    @classmethod
    def __torch_function__(
        cls, function: Callable[..., Any], types: Iterable[type], args: tuple[Any, ...] = (), kwargs: dict[str, Any] | None = None
    ) -> Any:
        options = dict(kwargs or {})
        name = getattr(function, "__name__", "")
        if name in ("__get__", "__set__"):
            name = f"{getattr(function, '__self__').__name__}{'=' * (name == '__set__')}"  # noqa: B009
        weight, *rest = args or (options.pop("tensor", None),)  # torch.nn.init passes its tensor by name.
        with torch._C.DisableTorchFunctionSubclass():
            if not isinstance(weight, Weight):
                return function(*args, **(kwargs or {}))
            shape = _UnknownCount(1), weight.size(1)
            if name in ("data", "detach"):
                return weight
            if name in ("shape", "size"):
                index = rest[0] if rest else options.get("dim")
                return shape if index is None else shape[index]
            if _modifies(name):
                weight._record(name, rest, options)
                return weight
            if name in ("register_hook", "register_post_accumulate_grad_hook"):
                weight.requests.ignored = "a hook on its weight is never called; register it on the tensor that the embedding returns"
            if name in ("__getitem__", "narrow", "select", "view"):  # A view of `data` may be modified in place.
                return function(weight.detach(), *rest, **options)
            return function(*args, **(kwargs or {}))

    def _record(self, operation: str, args: list[Any], options: dict[str, Any]) -> None:
        def argument(position: int, names: str, default: Any = None) -> Any:
            return args[position] if position < len(args) else next((options[name] for name in names.split() if name in options), default)

        before, after = self.requests.initializer, None
        match operation:
            case "uniform_":
                low, high = argument(0, "a from", 0), argument(1, "b to", 1)
                after = Initializer("uniform", (low + high) / 2, (high - low) / 2)
            case "normal_":
                after = Initializer("normal", argument(0, "mean", 0), argument(1, "std", 1))
            case "kaiming_uniform_":
                fan = self.size(1) if options["mode"] == "fan_in" else math.nan
                after = Initializer("uniform", 0, torch.nn.init.calculate_gain(options["nonlinearity"], options["a"]) * math.sqrt(3 / fan))
            case "zero_":
                after = Initializer("uniform", 0, 0)
            case "fill_" | "constant_":
                after = Initializer("uniform", float(argument(0, "value val")), 0)
            case _ if operation in _SCALINGS and isinstance(number := argument(0, "other"), int | float):
                factor = float(number) ** _SCALINGS[operation]
                after = Initializer(before.distribution, before.mean * factor, before.scale * factor)
            case "copy_" | "data=":
                return self.assign(argument(0, "other src"))
            case "__setitem__" if args[0] is ... or (isinstance(args[0], slice) and args[0] == slice(None)):
                return self.assign(args[1])
        if after is None:
            self.requests.ignored = f"{operation} has no effect on its weight; {_SUPPORTED}"
        elif not math.isfinite(after.mean + after.scale):
            self.requests.ignored = (
                "its initializer has no effect, because it depends on the number of rows, as xavier_uniform_ does, and the table grows "
                f"with the data; {_SUPPORTED}"
            )
        elif operation in _SCALINGS:
            self.requests.initializer = after
        else:
            self.requests = Requests(Initializer(after.distribution, float(after.mean), float(after.scale)))

    def assign(self, source: Any) -> None:
        """Record that the weight gets the values of a tensor or a number."""
        if source is self:
            return
        if isinstance(source, Weight):
            self.requests = source.final_requests()
            return
        values = torch.as_tensor(source).detach()
        is_ambiguous = values.shape == (1, 1)  # It may be a random number that was drawn for this weight's shape.
        if values.numel() and not values.is_meta and not is_ambiguous and bool((values == values.flatten()[0]).all()):
            self.requests = Requests(Initializer("uniform", float(values.flatten()[0]), 0))
        elif values.dim() == 2 and len(values) > 1:
            self.requests.error = f"its weight is assigned {len(values)} vectors, but {_FROM_TABLE}"
        else:
            self.requests.ignored = f"an assignment to its weight has no effect; {_SUPPORTED}"


def _modifies(name: str) -> bool:
    """Report whether the tensor method or property with the given name changes the values in place."""
    if name.startswith("__"):
        return name in ("__setitem__", "__iadd__", "__isub__", "__imul__", "__itruediv__", "__idiv__", "__ipow__")
    return name == "data=" or (name.endswith("_") and name not in ("requires_grad_", "share_memory_", "detach_"))
