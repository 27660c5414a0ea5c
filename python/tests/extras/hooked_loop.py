"""A plain loop that passes through all of its hooks, for broken_hooks.py."""

from pathlib import Path

import torch
import weir
import weir.reproducible.loops
from torch.utils.data import DataLoader

torch.set_num_threads(1)
torch.optim.SGD([torch.zeros(1)], 1)  # imports much of PyTorch, once for all starts
DATA = torch.randn(12, 5)


def train_in_epochs():
    model = torch.nn.Sequential(torch.nn.Linear(5, 4), torch.nn.Dropout(), torch.nn.Linear(4, 1))
    optimizer, scaler = torch.optim.Adam(model.parameters()), torch.amp.GradScaler("cpu")
    loader, validation = DataLoader(DATA, 4, shuffle=True), DataLoader(DATA, 6, num_workers=1, persistent_workers=True)
    checkpoint, losses = weir.checkpoint(), []
    for epoch in checkpoint.epochs(2):
        for index, batch in checkpoint.batches(loader):
            loss = model(batch).square().mean()
            scaler.scale(loss).backward()
            scaler.step(optimizer)
            scaler.update()
            optimizer.zero_grad()
            losses.append((epoch, index, loss.item()))
        score = sum(model(batch).sum().item() for batch in validation)
        weir.report(epoch, score=score)
        torch.save(model.state_dict(), "model.pt")
        Path(f"epoch-{epoch}.txt").write_text(str(score))
    return losses
