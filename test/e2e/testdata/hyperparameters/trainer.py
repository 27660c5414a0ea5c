"""A Trainer script. Its learning rate is set in the code."""

import torch
from transformers import Trainer, TrainingArguments


class Model(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.layer = torch.nn.Linear(2, 1)

    def forward(self, x):
        return {"loss": self.layer(x).sum()}


arguments = TrainingArguments("out", learning_rate=0.125, max_steps=2, save_strategy="no", hub_token="SECRET-in-the-arguments")
Trainer(Model(), arguments, train_dataset=[{"x": torch.ones(2)}] * 8).train()
