"""Read and set the state of random number generators."""

from __future__ import annotations

import marshal
import random
import sys
import zlib
from typing import Any

import torch

gpus: list[torch.device] = []
"""The GPUs that hold optimized parameters. A script need not make its GPU the current one."""


def is_generator(item: object) -> bool:
    """Report whether an object is a generator of PyTorch, NumPy or the standard library."""
    return is_generator_class(type(item))


def is_generator_class(kind: type) -> bool:
    numpy = sys.modules.get("numpy.random")
    kinds = (numpy.Generator, numpy.RandomState) if numpy else ()
    return issubclass(kind, (torch.Generator, random.Random, *kinds)) and not issubclass(kind, random.SystemRandom)


def blank_of(generator: Any) -> tuple[type, tuple[object, ...]]:
    """Return a class and its arguments, which create a generator that accepts the state of this one."""
    if isinstance(generator, torch.Generator):
        return torch.Generator, (generator.device.type,)
    return type(generator), (generator.bit_generator,) if hasattr(generator, "bit_generator") else ()


def global_generators() -> dict[str, object]:
    """Return the generators that a script uses without naming one."""
    generators: dict[str, object] = {"random": random, "torch": torch.default_generator}
    if numpy := sys.modules.get("numpy"):
        generators["numpy"] = numpy.random
    if torch.cuda.is_initialized():
        generators |= {f"gpu {i}": device for i, device in enumerate(_all_gpus())}
    return generators


def _all_gpus() -> list[torch.device]:
    """Return the script's own GPUs, and then the other visible ones, on which DataParallel may compute.

    Reading a generator creates no context on its device.
    """
    own = gpus or [torch.device("cuda", torch.cuda.current_device())]
    visible = (torch.device("cuda", index) for index in range(torch.cuda.device_count()))
    return own + [device for device in visible if device not in own]


def get_state(generator: Any) -> Any:
    """Return a copy of a generator's state."""
    if isinstance(generator, torch.device):
        return torch.cuda.get_rng_state(generator)
    if hasattr(generator, "getstate"):
        return generator.getstate()
    if hasattr(generator, "get_state"):
        return generator.get_state()
    return generator.bit_generator.state


def set_state(generator: Any, state: Any) -> None:
    """Return a generator to a result of `get_state`."""
    if isinstance(generator, torch.device):
        torch.cuda.set_rng_state(state, generator)
    elif hasattr(generator, "setstate"):
        generator.setstate(state)
    elif hasattr(generator, "set_state"):
        generator.set_state(state)
    else:
        generator.bit_generator.state = state


def digest(generator: object) -> int:
    """Return a checksum of a generator's state."""
    state = get_state(generator)
    return zlib.crc32(bytes(state.tolist()) if isinstance(state, torch.Tensor) else marshal.dumps(state, 2))


def checksum() -> int:
    """Return a checksum of the global generators."""
    parts: list[object] = [random.getstate()[1], bytes(torch.get_rng_state().tolist())]
    if numpy := sys.modules.get("numpy"):
        _, keys, position, *_ = numpy.random.get_state()
        parts += [keys.tobytes(), position]
    if torch.cuda.is_initialized():
        parts += [bytes(torch.cuda.get_rng_state(device).tolist()) for device in gpus or [torch.device("cuda")]]
    return hash(tuple(parts))  # The agent has fixed PYTHONHASHSEED.
