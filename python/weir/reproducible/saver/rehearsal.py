"""Try whether each kind of tensor in an optimizer can be restored, at the first save that holds one."""

from __future__ import annotations

from collections.abc import Iterator

import torch

from weir.reproducible import fingerprint, parts, tensors
from weir.reproducible.failures import UnsavableState
from weir.reproducible.saver import codec


class Rehearsal:
    def __init__(self) -> None:
        self._passed = {(is_state, "") for is_state in (False, True)}

    def check(self, optimizer: torch.optim.Optimizer) -> None:
        """Raise UnsavableState if a restart could not restore the parameters or the state of an optimizer."""
        for parameter, tensor in sorted(_members(optimizer), key=lambda pair: pair[1].numel()):  # A state is copied.
            is_state, kind = tensor is not parameter, tensors.kind_of(tensor)
            if (is_state, kind) in self._passed:
                continue
            try:
                problem = (
                    "" if (_survives(tensor, parameter) if is_state else tensors.is_assignable(tensor)) else "its values are not readable"
                )
            except Exception as error:
                problem = f"{type(error).__name__}: {error}"
            if problem:
                role = "state" if is_state else "a parameter"
                raise UnsavableState(
                    f"{type(optimizer).__name__} has {role} of the kind {kind}, which a restart could not restore ({problem}); "
                    "use ordinary tensors, or resume with the script's own code"
                )
            self._passed.add((is_state, kind))


def _members(optimizer: torch.optim.Optimizer) -> Iterator[tuple[torch.Tensor, torch.Tensor]]:
    """Yield each parameter that has been trained, with itself and with each tensor of its state."""
    for parameter in (each for group in optimizer.param_groups for each in group["params"]):
        state = optimizer.state.get(parameter, {})
        if (parameter.requires_grad or state) and not torch.nn.parameter.is_lazy(parameter) and not parameter.is_meta:
            yield from ((parameter, each) for each in (parameter, *state.values()) if isinstance(each, torch.Tensor))


def _survives(state: torch.Tensor, parameter: torch.Tensor) -> bool:
    """Report whether a tensor of an optimizer's state is the same after the steps of a save and a restore."""
    pickled = codec.dump([parts.to_shard(state)], codec.Context())
    if pickled.references == [None]:
        return False
    pickled.external = [each.clone() if isinstance(each, torch.Tensor) else each for each in pickled.external]
    (loaded,) = codec.load(pickled, lambda _: None, lambda path: path)
    restored = parts.from_shard(loaded, parameter)
    if not isinstance(restored, torch.Tensor) or tensors.kind_of(restored) != tensors.kind_of(state):
        return False
    return bool(fingerprint.of([restored]) == fingerprint.of([state]))
