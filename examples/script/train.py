r"""An ordinary Lightning script, without a line for Weir. It learns whether a point is inside a circle.

weir submit examples/script/train.py --reproducible --processes 3 --fault train/command/1@450 --watch \
    --set 'train.environment={"WEIR_CHECKPOINT_EVERY": "300"}'
"""

import os

import lightning
import torch
from torch.utils.data import DataLoader, TensorDataset


class Classifier(lightning.LightningModule):
    def __init__(self) -> None:
        super().__init__()
        self.net = torch.nn.Sequential(torch.nn.Linear(2, 64), torch.nn.ReLU(), torch.nn.Dropout(0.1), torch.nn.Linear(64, 2))

    def training_step(self, batch: list[torch.Tensor]) -> torch.Tensor:
        points, labels = batch
        loss = torch.nn.functional.cross_entropy(self.net(points), labels)
        self.log("loss", loss)
        return loss

    def configure_optimizers(self) -> torch.optim.Optimizer:
        return torch.optim.AdamW(self.parameters(), lr=0.01)


lightning.seed_everything(1)
points = torch.randn(12_000, 2)
loader = DataLoader(TensorDataset(points, (points.norm(dim=1) < 1).long()), batch_size=16, shuffle=True)
ranks = int(os.environ.get("WORLD_SIZE", "1"))
lightning.Trainer(max_epochs=2, accelerator="cpu", devices=ranks, enable_progress_bar=False).fit(Classifier(), loader)
