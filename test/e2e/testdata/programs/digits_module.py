import torch


class Net(torch.nn.Module):
    def __init__(self, inputs: int, outputs: int, hidden: int) -> None:
        super().__init__()
        print("a net of", inputs, hidden, outputs)
        self.first, self.last = torch.nn.Linear(inputs, hidden), torch.nn.Linear(hidden, outputs)
        self.norm, self.dropout = torch.nn.BatchNorm1d(hidden), torch.nn.Dropout(0.1)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.last(self.dropout(torch.relu(self.norm(self.first(x)))))
