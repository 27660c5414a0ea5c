"""Checks that a Lightning script resumes with the data of an uninterrupted run, or gets a note. No cluster is needed."""

import json
import multiprocessing
import os
import signal
import tempfile
from pathlib import Path
from typing import Any
from unittest import mock

import lightning
import torch
import weir
from lightning.pytorch.callbacks import ModelCheckpoint
from torch.utils.data import DataLoader, Dataset

multiprocessing.set_start_method("fork")  # Otherwise the workers of a loader would run this file again.
EPOCHS, BATCHES = 3, 3
DEVICE = "cuda" if torch.cuda.is_available() else "cpu"


class Augmented(Dataset):
    def __len__(self) -> int:
        return 2 * BATCHES

    def __getitem__(self, index: int) -> torch.Tensor:
        return index + torch.randn(4)


class Net(lightning.LightningModule):
    def __init__(self, stop_at: int) -> None:
        super().__init__()
        self.layers, self.stop_at = torch.nn.Sequential(torch.nn.Dropout(0.2), torch.nn.Linear(4, 1)), stop_at

    def training_step(self, batch: torch.Tensor, _: int) -> torch.Tensor:
        if self.global_step == self.stop_at:
            os.kill(os.getpid(), signal.SIGTERM)
        return self.layers(batch).square().mean()

    def validation_step(self, batch: torch.Tensor, _: int) -> None:
        pass

    def configure_optimizers(self) -> torch.optim.Optimizer:
        return torch.optim.Adam(self.parameters(), 0.01)


def fit(stop_at: int, saver: dict[str, Any], loader: dict[str, Any], validate: bool) -> list[float]:
    lightning.seed_everything(3, verbose=False)
    net, callbacks = Net(stop_at), [ModelCheckpoint(weir.checkpoint().folder, save_last=True, **saver), weir.callbacks.LightningCallback()]
    trainer = lightning.Trainer(
        max_epochs=EPOCHS,
        accelerator=DEVICE,
        devices=1,
        callbacks=callbacks,
        logger=False,
        enable_progress_bar=False,
        enable_model_summary=False,
    )
    trainer.fit(net, DataLoader(Augmented(), 2, shuffle=True, **loader), DataLoader(Augmented(), 2) if validate else None, ckpt_path="last")
    return torch.nn.utils.parameters_to_vector(net.parameters()).tolist()


def run(stops: list[int], **settings: Any) -> tuple[list[float], list[str]]:
    """Return the weights and the notes of a step that receives SIGTERM at the given training steps."""
    with tempfile.TemporaryDirectory() as directory:
        outputs, interrupted = Path(directory, "outputs"), Path(directory, "interrupted")
        os.environ.update(WEIR_CHECKPOINTS=directory, WEIR_COMMITS=directory, WEIR_OUTPUTS=str(outputs), WEIR_INTERRUPTED=str(interrupted))
        for step in stops:
            try:
                fit(step, **settings)
            except SystemExit:
                interrupted.unlink()
            else:
                raise AssertionError(f"not stopped at step {step}")
        weights = fit(-1, **settings)
        assert not interrupted.exists()
        return weights, json.loads(outputs.read_text())["notes"] if outputs.exists() else []


def check(note: str = "", **changes: Any) -> None:
    settings = {"saver": {}, "loader": {}, "validate": False} | changes
    want, _ = run([], **settings)
    got, notes = run([0, BATCHES + 1, 2 * BATCHES], **settings)
    if note:
        assert got != want and note in notes[0], (changes, notes)
    else:
        assert got == want and not notes, (changes, got, want, notes)


with mock.patch("weir._task.commits.commit"):  # It would wait for an agent.
    check()
    check(validate=True)
    check(validate=True, saver={"save_on_train_epoch_end": False})
    check("miscounted its epochs", saver={"every_n_train_steps": BATCHES})  # only at the second restart
    check(loader={"num_workers": 1})
    check("within an epoch", saver={"every_n_train_steps": 4})
    check("own random state", loader={"num_workers": 1, "persistent_workers": True})
    with mock.patch.dict(os.environ, WEIR_REFUSE_LOST_STATE="1", WEIR_STEP="fit"):
        check()
        try:
            check(saver={"every_n_train_steps": 4})
        except RuntimeError as error:
            assert "within an epoch" in str(error) and "fit.accept_lost_state=true" in str(error), error
        else:
            raise AssertionError("a restart has continued without its position")
