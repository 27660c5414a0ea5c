"""The successive loops of a script, which divide the steps of one training job among them."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

import torch

from weir._task.optimizers import Values


@dataclass
class Loop:
    """The steps from `first` up to `end`."""

    first: int
    end: int
    first_epoch: int  # the number of epochs in earlier loops
    epochs: int
    stepped: bool = False  # whether the script has called opt.step in this loop
    exhausted: bool = False  # whether it has ended without a break
    reentered: bool = False  # whether the script has left it after a step and entered it again

    def following(self, count: int, epochs: int) -> Loop:
        """Return the loop that the script enters next, which is this one if the script has left it early."""
        if count == self.end - self.first and (self.reentered or not self.exhausted):
            self.reentered = self.stepped
            return self
        if not self.exhausted:
            raise RuntimeError(
                f"a loop of {count} steps began, but the previous loop of {self.end - self.first} steps was left early; "
                "remove its break, and give each loop the number of steps that it runs"
            )
        return Loop(self.end, self.end + count, self.first_epoch + self.epochs, epochs)


def were_written(parameters: Iterable[torch.Tensor], values: Values) -> bool:
    """Report whether the parameters differ from the start of `values`, which holds them consecutively."""
    rest = torch.from_numpy(values)
    for parameter in parameters:
        stored, rest = rest[: parameter.numel()], rest[parameter.numel() :]
        if not torch.equal(parameter.detach().cpu().reshape(-1), stored.to(parameter.dtype)):
            return True
    return False
