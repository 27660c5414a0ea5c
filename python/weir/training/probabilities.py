"""Detect a module that returns probabilities, to which Weir would apply a second sigmoid or softmax."""

from __future__ import annotations

import re
from collections.abc import Mapping

import torch

from weir.training import labels

_NORMALIZES = re.compile(r"(Sigmoid|Softmax)Backward")
# Operations whose result is a probability if all their operands are.
_PRESERVES = re.compile(
    r"(View|UnsafeView|ReshapeAlias|Squeeze|Unsqueeze|Expand|T|Transpose|Permute|Alias|Clone|ToCopy|Select|Slice|Index|Unbind|Split"
    r"|Cat|Stack|Clamp|ClampMin|ClampMax|Rsub|Mul|Mean)Backward"
)


def probability_mistake(outputs: object, classes: int, *, has_own_loss: bool) -> str:
    """Return a message if the result of `raw_forward` has probabilities where a label with classes needs logits, or ""."""
    if isinstance(outputs, Mapping):
        heads = [outputs.get(label.name) for label in labels.current if label.classes]
    else:
        heads = [outputs] if classes or (labels.current and all(label.classes for label in labels.current)) else []
    for head in heads:
        if isinstance(head, torch.Tensor) and (function := _last_function(head.grad_fn)) and bool(((head >= 0) & (head <= 1)).all()):
            users = "evaluation and serving expect" if has_own_loss else "the loss, evaluation and serving expect"
            fix = ", and apply it in your loss function if that needs probabilities" * has_own_loss
            return f"forward returns probabilities, but {users} logits, so the predictions would be wrong; remove the final {function}{fix}"
    return ""


def _last_function(node: torch.autograd.graph.Node | None) -> str:
    """Return "sigmoid" or "softmax" if such a function has produced all values of an autograd node, and otherwise ""."""
    pending, seen, function = [node], set(), ""
    while pending:
        if (node := pending.pop()) is None:
            return ""
        if node in seen:
            continue
        seen.add(node)
        if match := _NORMALIZES.match(node.name()):
            function = match[1].lower()
        elif _PRESERVES.match(node.name()):
            pending += [operand for operand, _ in node.next_functions]
        else:
            return ""
    return function
