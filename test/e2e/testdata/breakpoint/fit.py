"""An unchanged Lightning script."""

import lightning
import torch
from state import log, state


class Net(lightning.LightningModule):
    def __init__(self) -> None:
        super().__init__()
        self.layer = torch.nn.Linear(2, 1)

    def training_step(self, x: torch.Tensor) -> torch.Tensor:
        log(self.global_step + 1, 0, state(self, x))
        return self.layer(x).square().mean()

    def configure_optimizers(self) -> torch.optim.Optimizer:
        return torch.optim.Adam(self.parameters())


loader = torch.utils.data.DataLoader(torch.randn(32, 2), batch_size=8, shuffle=True, num_workers=1, multiprocessing_context="fork")
lightning.Trainer(max_steps=6, accelerator="cpu", logger=False, enable_progress_bar=False).fit(Net(), loader)
