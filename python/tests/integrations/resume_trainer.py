"""Checks that each setting of a Hugging Face Trainer resumes exactly, gets a note or is refused. No cluster is needed."""

import dataclasses
import gc
import json
import multiprocessing
import os
import shutil
import signal
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest import mock

import torch
import transformers
import weir
from transformers.trainer_utils import get_last_checkpoint
from weir.callbacks.trainer import _differences

multiprocessing.set_start_method("fork")  # Otherwise the workers of a loader would run this file again.
EPOCHS, BATCHES = 4, 4
WITHIN_EPOCH = "a dataset or collator draws"

# These settings hold no state that a checkpoint could lack, and do not change what is saved, when or where.
STATELESS = """
    adam_beta1 adam_beta2 adam_epsilon average_tokens_across_devices label_smoothing_factor max_grad_norm optim_args
    optim_target_modules weight_decay learning_rate per_device_train_batch_size
    activation_checkpointing activation_checkpointing_kwargs gradient_checkpointing gradient_checkpointing_kwargs
    bf16_full_eval fp16_full_eval tf32 torch_compile torch_compile_backend torch_compile_mode torch_empty_cache_steps use_cache use_cpu
    use_liger_kernel liger_kernel_config neftune_noise_alpha full_determinism
    debug disable_tqdm include_num_input_tokens_seen log_level log_level_replica log_on_each_node logging_first_step
    logging_nan_inf_filter logging_steps logging_strategy project report_to run_name skip_memory_metrics
    trackio_bucket_id trackio_space_id trackio_static_space_id
    batch_eval_metrics eval_accumulation_steps eval_do_concat_batches eval_use_gather_object include_for_metrics
    per_device_eval_batch_size prediction_loss_only do_eval do_predict do_train
    dataloader_multiprocessing_context dataloader_pin_memory dataloader_prefetch_factor label_names length_column_name remove_unused_columns
    ddp_backend ddp_broadcast_buffers ddp_bucket_cap_mb ddp_find_unused_parameters ddp_static_graph ddp_timeout local_rank
"""
# These upload a copy of a finished checkpoint, which a restart does not read.
UPLOADS = "push_to_hub hub_always_push hub_model_id hub_private_repo hub_revision hub_strategy hub_token"
# These change the content of a checkpoint, but only on GPUs. They get a note.
NEED_GPUS = "deepspeed fp16 fsdp fsdp_config parallelism_config"

checked: set[str] = set()


class Records(torch.utils.data.Dataset):
    def __init__(self, sign: int, noise: float = 0) -> None:
        self.x, self.sign, self.noise = torch.randn(4 * BATCHES, 2), sign, noise

    def __len__(self) -> int:
        return len(self.x)

    def __getitem__(self, index: int) -> dict[str, torch.Tensor]:
        x = self.x[index]
        return {"input_ids": x + self.noise * torch.randn(2) if self.noise else x, "labels": self.sign * 9 * x.sum()}


class Net(torch.nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.layers = torch.nn.Sequential(torch.nn.Dropout(0.2), torch.nn.Linear(2, 1))

    def forward(self, input_ids: torch.Tensor, labels: torch.Tensor) -> dict[str, torch.Tensor]:
        return {"loss": (self.layers(input_ids).squeeze(1) - labels).square().mean()}


class Killed(Exception):
    pass


class Interrupt(transformers.TrainerCallback):
    """Ends the training during the step after the given one, or after the last."""

    def __init__(self, step: int | None) -> None:
        self.step = step

    def on_pre_optimizer_step(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        if state.global_step == self.step:
            if not args.enable_jit_checkpoint:
                raise Killed
            signal.raise_signal(signal.SIGTERM)

    def on_train_end(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        if self.step == -1:
            raise Killed


@contextmanager
def step_directory() -> Iterator[Path]:
    """Set up a step whose commits are copied to "stored", as the agent would upload them."""
    with tempfile.TemporaryDirectory() as name:
        root = Path(name)
        (root / "checkpoints").mkdir()
        (root / "stored").mkdir()

        def commit(folder: Path, _step: int) -> None:
            shutil.rmtree(root / "stored")
            shutil.copytree(folder, root / "stored")

        variables = {f"WEIR_{part.upper()}": str(root / part) for part in ("checkpoints", "outputs", "interrupted")}
        with mock.patch.dict(os.environ, variables, WEIR_COMMITS=name), mock.patch("weir._task.commits.commit", commit):
            yield root


def train(stop_after: int | None = None, patience: int = 0, noise: float = 0, **changes: Any) -> list[float]:
    checked.update(changes)
    transformers.set_seed(1)
    folder = weir.checkpoint().folder
    settings = {"output_dir": str(folder), "num_train_epochs": EPOCHS, "save_strategy": "epoch", "per_device_train_batch_size": 4}
    use_cpu = not torch.cuda.is_available()
    args = transformers.TrainingArguments(**settings | changes, learning_rate=0.05, use_cpu=use_cpu, disable_tqdm=True, report_to=[])
    callbacks = [Interrupt(stop_after), weir.callbacks.TrainerCallback()]
    if patience:
        callbacks.append(transformers.EarlyStoppingCallback(patience))
    # The labels of the evaluation are negated, so its loss never improves.
    trainer = transformers.Trainer(Net(), args, train_dataset=Records(1, noise), eval_dataset=Records(-1), callbacks=callbacks)
    trainer.remove_callback(transformers.PrinterCallback)
    trainer.train(resume_from_checkpoint=get_last_checkpoint(folder))
    return torch.nn.utils.parameters_to_vector(trainer.model.parameters()).tolist()


def resume(stop_after: int, **settings: Any) -> tuple[bool, list[str]]:
    """Return whether an interrupted and resumed training has the weights of an uninterrupted one, and its notes."""
    with step_directory() as root:
        want = train(**settings)
        assert not (root / "outputs").exists() and not (root / "interrupted").exists(), settings
    with step_directory() as root:
        try:
            train(stop_after, **settings)
        except Killed:
            pass
        else:
            assert (root / "interrupted").exists(), f"not interrupted: {settings}"
        shutil.rmtree(root / "checkpoints")
        shutil.copytree(root / "stored", root / "checkpoints")
        last = get_last_checkpoint(root / "checkpoints")
        assert last, f"nothing was committed: {settings}"
        assert not settings.get("enable_jit_checkpoint") or last.endswith(f"-{stop_after + 1}"), (last, settings)
        got = train(**settings)
        return got == want, json.loads((root / "outputs").read_text())["notes"] if (root / "outputs").exists() else []


def exact(stop_after: int = 2 * BATCHES + 1, note: str = "", **settings: Any) -> None:
    equal, notes = resume(stop_after, **settings)
    assert equal and len(notes) == bool(note) and all(note in text for text in notes), (settings, equal, notes)


def noted(note: str, stop_after: int = 2 * BATCHES + 1, by_chance: bool = False, **settings: Any) -> None:
    equal, notes = resume(stop_after, **settings)
    assert (by_chance or not equal) and len(notes) == 1 and note in notes[0], (settings, equal, notes)


def refused(**settings: Any) -> None:
    with step_directory():
        try:
            train(stop_after=0, **settings)
        except ValueError as error:
            assert str(error).startswith(f"{next(iter(settings))}: "), error
        else:
            raise AssertionError(f"not refused: {settings}")


transformers.logging.set_verbosity_error()
assert transformers.Trainer  # This loads its modules.
gc.freeze()  # Each training collects garbage, which would otherwise take most of the time.
evaluated: dict[str, Any] = {"eval_strategy": "epoch", "metric_for_best_model": "loss", "greater_is_better": False}
restored: dict[str, Any] = {"restore_callback_states_from_checkpoint": True, "patience": 2, **evaluated}
within: dict[str, Any] = {"save_strategy": "steps", "save_steps": 3}

exact(noise=0.1, seed=5, data_seed=6, save_total_limit=1, save_on_each_node=True, resume_from_checkpoint="read only by scripts")
exact(max_steps=14, warmup_steps=10, lr_scheduler_type="cosine", optim="adafactor", bf16=True, auto_find_batch_size=True)
exact(stop_after=5, gradient_accumulation_steps=3, num_train_epochs=5, dataloader_drop_last=True)
exact(lr_scheduler_type="reduce_lr_on_plateau", lr_scheduler_kwargs={"patience": 1}, eval_on_start=True, eval_delay=1, **evaluated)
exact(load_best_model_at_end=True, save_total_limit=1, **evaluated)
exact(save_strategy="best", **evaluated)
exact(save_strategy="steps", save_steps=BATCHES, eval_strategy="steps", eval_steps=BATCHES)
exact(ignore_data_skip=True, train_sampling_strategy="group_by_length", accelerator_config={"use_seedable_sampler": False})
exact(noise=0.1, dataloader_num_workers=1)
exact(**restored)
exact(stop_after=-1)
exact(note=WITHIN_EPOCH, **within)
exact(note=WITHIN_EPOCH, train_sampling_strategy="sequential", **within)
exact(note=WITHIN_EPOCH, train_sampling_strategy="batch_rebalance", **within)

exact(stop_after=2 * BATCHES - 1, enable_jit_checkpoint=True, save_strategy="no")
exact(stop_after=2 * BATCHES - 1, enable_jit_checkpoint=True, **restored)
exact(stop_after=BATCHES + 1, note=WITHIN_EPOCH, enable_jit_checkpoint=True, **restored)

exact(patience=2, **evaluated)
noted("had stopped early", stop_after=-1, **restored)
noted("remove eval_on_start", eval_on_start=True, **restored | {"patience": 3, "num_train_epochs": 6})
# An evaluation draws from the CPU's generator, which dropout on a GPU does not use.
noted("skipped the evaluation", by_chance=torch.cuda.is_available(), save_strategy="steps", save_steps=BATCHES, eval_strategy="epoch")
noted(WITHIN_EPOCH, noise=0.1, **within)
noted("remove ignore_data_skip", ignore_data_skip=True, **within)
noted("draws another order", train_sampling_strategy="group_by_length", **within)
noted("draws another order", accelerator_config={"use_seedable_sampler": False}, **within)
noted("remove dataloader_persistent_workers", noise=0.1, dataloader_num_workers=1, dataloader_persistent_workers=True)
noted("depends on timing", by_chance=True, dataloader_num_workers=2, dataloader_in_order=False)

for name in set(NEED_GPUS.split()) - {"fsdp_config"}:  # It has no effect without fsdp.
    arguments = transformers.TrainingArguments(use_cpu=True, report_to=[])
    setattr(arguments, name, True)
    assert [name in cause for cause, _ in _differences(arguments, transformers.TrainerState(epoch=1))] == [True], name

refused(save_only_model=True)
refused(save_only_model=True, save_strategy="no", enable_jit_checkpoint=True)
refused(output_dir=tempfile.gettempdir())

fields = {field.name for field in dataclasses.fields(transformers.TrainingArguments) if field.init}
classified = checked | set(f"{STATELESS} {UPLOADS} {NEED_GPUS}".split())
assert fields <= classified, (
    f"check these new settings with exact, noted or refused, or list them as stateless: {sorted(fields - classified)}"
)
assert classified <= fields, f"these settings no longer exist: {sorted(classified - fields)}"
