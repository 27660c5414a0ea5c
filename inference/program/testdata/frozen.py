"""Modules whose frozen tensors differ in every process, as if a pretrained model changed between downloads."""

import os
from types import SimpleNamespace

import torch
from torch import nn


class Unseeded(nn.Module):
    """A frozen body with tied weights and an integer buffer, and a trained head."""

    def __init__(self, inputs: int, outputs: int, width: int = 5) -> None:
        super().__init__()
        self.out = nn.Linear(width, outputs)
        torch.manual_seed(int.from_bytes(os.urandom(4), "little"))
        self.body = nn.Sequential(nn.Linear(inputs, width), nn.Linear(width, width), nn.Linear(width, width)).requires_grad_(False)
        self.body[2].weight = self.body[1].weight
        self.register_buffer("order", torch.randint(width, (width,)))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.out(self.body(x)[:, self.order])


class Mixed(Unseeded):
    """Frozen tensors that float32 cannot hold, and others with few bytes, a transposed layout or no elements."""

    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__(inputs, outputs)
        for name, tensor in {
            "exact": 1 + 1e-12 * torch.rand(inputs, dtype=torch.float64),
            "coarse": torch.rand(inputs).bfloat16(),
            "quantized": torch.randint(-9, 9, (inputs,), dtype=torch.int8),
            "transposed": torch.rand(inputs, inputs).T,
            "empty": torch.zeros(0),
        }.items():
            self.register_parameter(name, nn.Parameter(tensor, requires_grad=False))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return super().forward((x * self.coarse + self.quantized + ((self.exact - 1) * 1e12).float()) @ self.transposed / 9)


class Writes(Unseeded):
    """Modifies its frozen tensors, in a way that PyTorch records and in one that it does not."""

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        self.body[0].weight.mul_(0.5)
        self.body[0].bias.data.add_(1)
        return super().forward(x)


class Constant(nn.Module):
    """The exception: its frozen tensors are the same everywhere."""

    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__()
        self.out = nn.Linear(inputs, outputs)
        self.transposed = nn.Parameter(torch.arange(6.0).view(2, 3).T, requires_grad=False)
        self.register_buffer("large", torch.arange(3 << 20))  # more than one piece
        self.register_buffer("flag", torch.tensor(data=True))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.out(x)


class Packed(nn.Parameter):
    """Has the integers as its storage and the rest in attributes, like the parameters of bitsandbytes."""


class Subclassed(Unseeded):
    """A subclass that the flat vector can hold."""

    def __init__(self, inputs: int, outputs: int, quant_type: str = "nf4") -> None:
        super().__init__(inputs, outputs)
        self.body[0].bias = Packed(self.body[0].bias.data, requires_grad=False)
        self.body[0].bias.quant_type = quant_type


class Wrapper(torch.Tensor):
    """Has no storage, like the tensors of torchao."""

    def __new__(cls, integers: torch.Tensor, scale: torch.Tensor) -> "Wrapper":
        self = torch.Tensor._make_wrapper_subclass(cls, integers.shape, dtype=scale.dtype)
        self.integers, self.scale = integers, scale
        return self

    def __tensor_flatten__(self) -> tuple[list[str], None]:
        return ["integers", "scale"], None

    @classmethod
    def __torch_dispatch__(cls, function: object, _types: object, arguments: tuple, _keywords: object = None) -> "Wrapper":
        assert function is torch.ops.aten.detach.default, function
        return cls(arguments[0].integers, arguments[0].scale)


class Quantized(Unseeded):
    """A parameter of each kind of subclass."""

    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__(inputs, outputs)
        self.packed = Packed(torch.randint(9, (inputs,), dtype=torch.int8), requires_grad=False)
        state = SimpleNamespace(absmax=torch.rand(inputs), state2=SimpleNamespace(absmax=torch.rand(())))
        vars(self.packed).update(alias=self.packed.data, quant_state=state, module=self)
        self.wrapped = nn.Parameter(Wrapper(torch.randint(9, (inputs,), dtype=torch.int8), torch.rand(inputs)), requires_grad=False)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        state = self.packed.quant_state
        return super().forward(x * self.packed.alias * state.absmax * state.state2.absmax + self.wrapped.integers * self.wrapped.scale)
