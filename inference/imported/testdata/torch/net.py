"""A model with tied weights and a text input. Run as a script, it saves its weights and prints its output for one record."""

import sys

import torch
from safetensors.torch import save_model


class Net(torch.nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.rows, self.head = torch.nn.Embedding(10, 4), torch.nn.Linear(4, 10, bias=False)
        self.head.weight = self.rows.weight

    def forward(self, texts: list[list[str]]) -> torch.Tensor:
        return self.head(self.rows(torch.tensor([len(text) % 10 for (text,) in texts])))


if __name__ == "__main__":
    net = Net()
    save_model(net, "model.safetensors")
    sys.stdout.buffer.write(net([[sys.argv[1]]]).detach().numpy().tobytes())
