"""Modules of a realistic size. Each reads 12 columns of integers below 30."""

import torch
from torch import nn


class Wide(nn.Module):
    """88 MiB of random frozen weights, which weir.load initializes with another seed."""

    def __init__(self, inputs: int, outputs: int, pretrained: str) -> None:
        super().__init__()
        self.body = nn.Sequential(nn.Linear(inputs, 4800), nn.Tanh(), nn.Linear(4800, 4800)).requires_grad_(False)
        self.out = nn.Linear(4800, outputs)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.out(self.body(x / 30))


class LoRA(nn.Module):
    """Adapters on a frozen text encoder."""

    def __init__(self, outputs: int, pretrained: str) -> None:
        import peft
        import transformers

        super().__init__()
        encoder = transformers.AutoModelForSequenceClassification.from_pretrained(pretrained, num_labels=outputs)
        self.net = peft.get_peft_model(encoder, peft.LoraConfig(task_type="SEQ_CLS", target_modules=["query", "value"]))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.net(input_ids=x.long() + 2000).logits


class ResNet(nn.Module):
    """An image classifier whose weights are all trained."""

    def __init__(self, outputs: int, pretrained: str) -> None:
        import transformers

        super().__init__()
        self.net = transformers.AutoModelForImageClassification.from_pretrained(
            pretrained, num_labels=outputs, ignore_mismatched_sizes=True
        )

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.net((x / 30).reshape(-1, 3, 2, 2).repeat(1, 1, 16, 16)).logits
