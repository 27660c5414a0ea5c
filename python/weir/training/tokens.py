"""The loss that a module returns itself if the data has no label."""

from __future__ import annotations

from typing import Any

import torch

from weir.training.errors import UserError

_MAX_TOKENS = 1 << 24  # Outputs are float32, which holds larger counts inexactly.


def summed(result: Any) -> tuple[torch.Tensor, int]:
    """Return the sum of the losses and the number of tokens, given what `forward` returned."""
    if not isinstance(result, tuple) or len(result) != 2:
        raise UserError(
            f"the data has no label, but forward returned {type(result).__name__}; return (loss, tokens), which are the mean loss "
            "and the number of tokens that it covers, or set 'label' in the split step"
        )
    loss, tokens = result
    if not isinstance(loss, torch.Tensor) or loss.numel() != 1 or not loss.is_floating_point():
        found = f"a {loss.dtype} tensor of shape {list(loss.shape)}" if isinstance(loss, torch.Tensor) else type(loss).__name__
        raise UserError(
            f"forward returned {found} as its loss; return (loss, tokens), where loss is a tensor with the mean over the tokens"
        )
    count = tokens.item() if hasattr(tokens, "item") and tuple(tokens.shape) in ((), (1,)) else tokens
    if not isinstance(count, (int, float)) or not 0 <= count <= _MAX_TOKENS or count != int(count):
        raise UserError(f"forward returned {count!r:.60} as its number of tokens; return one integer from 0 to {_MAX_TOKENS} for the batch")
    loss = loss.reshape(()).float()
    return (loss * count if count else loss.nan_to_num(0) * 0), int(count)  # The mean of no tokens is NaN.
