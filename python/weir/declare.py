"""The `weir.model` decorator. This module does not import PyTorch, so any program can import it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, TypeVar, overload

ClassT = TypeVar("ClassT", bound=type)


@dataclass(frozen=True)
class Declaration:
    """The arguments of `weir.model`."""

    loss: Callable[..., Any] | None = None


@overload
def model(kind: ClassT, /) -> ClassT: ...
@overload
def model(*, loss: Callable[..., Any] | None = None) -> Callable[[ClassT], ClassT]: ...
def model(kind: Any = None, /, *, loss: Callable[..., Any] | None = None) -> Any:
    """Mark a `torch.nn.Module` subclass as a model for Weir to train. The class is otherwise unchanged.

    If the constructor has parameters named `inputs` and `outputs`, Weir passes the number of features and the number of
    outputs per record. `forward` receives a batch with one row per record, and returns logits or regression values.
    If the data has no label, it returns `(loss, tokens)`; see docs/guides/language-models.md.

    Args:
        kind: The class, when the decorator is used without arguments.
        loss: A function `loss(outputs, target)` that replaces the default loss, which is cross-entropy for
            classification and squared error for regression. It returns the mean over the batch, like the losses of
            `torch.nn`, or one value per record. If its second parameter is named `batch`, it receives the labels, weights and
            groups of the records instead of a target; see docs/guides/multi-task.md.
    """

    def declare(kind: ClassT) -> ClassT:
        kind.__weir_model__ = Declaration(loss)  # type: ignore[attr-defined]
        return kind

    return declare if kind is None else declare(kind)


def declaration(kind: type) -> Declaration:
    """Return a class's `weir.model` arguments, or the defaults if it is not decorated."""
    found = getattr(kind, "__weir_model__", None)
    return found if isinstance(found, Declaration) else Declaration()
