"""Select the deterministic backward pass of fused attention, where PyTorch's mode that only warns does not."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable
from typing import Any

import torch

from weir.reproducible import agent

_OPERATORS = (
    *("_scaled_dot_product_flash_attention_backward", "_scaled_dot_product_efficient_attention_backward"),
    *("_flash_attention_backward", "_efficient_attention_backward"),
)
_VARIABLE = "FLASH_ATTENTION_DETERMINISTIC"  # Transformers reads it in each forward pass.
# The modules of FlashAttention 2, as a package or as a kernel from the hub. Later versions refuse determinism for some shapes.
_VERSION_2 = re.compile(r"flash_attn\.flash_attn_interface$|_?flash_attn2")

_has_set_variable = False


def make_compiled_strict(operators: Iterable[str] = _OPERATORS) -> None:
    """Run these operators in strict mode when compiled code calls them.

    A compiled backward pass is one node of autograd, in which that mode would fail at any nondeterministic operation.
    """
    for name in operators:
        overload: Any = getattr(getattr(torch.ops.aten, name, None), "default", None)
        if hasattr(overload, "_op"):
            overload._op = _Strict(overload._op)


class _Strict:
    def __init__(self, operator: Callable[..., Any]) -> None:
        self._operator = operator

    def __hash__(self) -> int:
        return hash(self._operator)  # An overload has this hash, and is already a key in the compiler's tables.

    def __call__(self, /, *arguments: Any, **keywords: Any) -> Any:
        if torch.are_deterministic_algorithms_enabled() and torch.is_deterministic_algorithms_warn_only_enabled():
            torch._C._set_deterministic_algorithms(True, warn_only=False)
            try:
                return self._operator(*arguments, **keywords)
            except RuntimeError as error:
                if "deterministic" not in str(error).lower():  # Otherwise the call below warns.
                    raise
            finally:
                torch._C._set_deterministic_algorithms(True, warn_only=True)
        return self._operator(*arguments, **keywords)


def select_kernel(kernel: object, *_: object, **__: object) -> None:
    """Observe the function with which Transformers inspects a kernel of flash attention that it has loaded."""
    global _has_set_variable  # noqa: PLW0603
    if _has_set_variable or _VARIABLE not in os.environ:
        _has_set_variable = bool(_VERSION_2.match(str(getattr(kernel, "__module__", ""))))
        if _has_set_variable:
            os.environ[_VARIABLE] = "1"
        else:
            os.environ.pop(_VARIABLE, None)
    if os.environ.get(_VARIABLE) != "1":
        agent.nondeterminism.add("its flash attention is not deterministic")
        agent.warn(f"flash attention is not deterministic, so a restart can change the result; set {_VARIABLE}=1 if the kernel supports it")
