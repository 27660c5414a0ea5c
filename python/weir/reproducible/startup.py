"""Configure each library when the script imports it. A process that imports none of them loads nothing else from Weir."""

from __future__ import annotations

import atexit
import os
import sys
import zlib
from collections.abc import Callable, Sequence
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any

from weir.reproducible import agent, guard

Action = Callable[[ModuleType], None]

installed = False
declined = False
"""Whether this version of PyTorch cannot be observed."""


def install() -> None:
    """Register the actions. sitecustomize calls this before the script's first line, so the script's own settings win."""
    global installed
    installed = True
    actions: dict[str, Action] = {
        "numpy.random": lambda module: module.seed(_seed("numpy")),
        "torch": _configure_torch,
        "argparse": lambda module: _observe_parameters("install_argparse", module),
        "hydra.core.utils": lambda module: _observe_parameters("install_hydra_job", module),
        "hydra.compose": lambda module: _observe_parameters("install_hydra_compose", module),
        "transformers.training_args": lambda module: _observe_parameters("install_training_arguments", module),
        "transformers.trainer": _configure_trainer,
        "transformers.modeling_flash_attention_utils": _configure_flash_attention,
        "lightning.pytorch": _configure_lightning,
        "pytorch_lightning": _configure_lightning,
        "torch.utils.tensorboard.writer": _configure_tensorboard,
        "tensorboardX.writer": _configure_tensorboard,
        "deepspeed.runtime.engine": _configure_deepspeed,
        "torch.distributed.checkpoint.state_dict": _configure_state_dict,
    }
    # A spawned child may import random before it has a name, so all children would draw the same numbers.
    if "--multiprocessing-fork" not in sys.orig_argv:
        actions["random"] = lambda module: module.seed(_seed("random"))
    else:
        actions["multiprocessing.spawn"] = _seed_when_named
    sys.meta_path.insert(0, _ImportWatcher(actions))
    for name, action in list(actions.items()):
        if module := sys.modules.get(name):
            with guard.Contained(guard.CHECKPOINTS):
                action(module)
    atexit.register(_report_exception)


def _report_exception() -> None:
    if hasattr(sys, "last_value"):
        from weir.reproducible import failures

        if (error := failures.uncaught_exception()) is not None:
            failures.record(error)


def _seed(library: str, process: str = "") -> int:
    """Return a seed that differs between runs' seeds, libraries, ranks and the children of a rank."""
    multiprocessing = sys.modules.get("multiprocessing")
    process = process or (multiprocessing.current_process().name if multiprocessing else "MainProcess")
    rank = os.environ.get("RANK") or os.environ.get("LOCAL_RANK", "0")
    return zlib.crc32(f"{agent.plan().get('seed', 0)} {library} {rank} {process}".encode())


def _seed_when_named(spawn: Any) -> None:
    """Seed `random` in a spawned child when it receives its name, before it imports the script."""
    prepare = spawn.prepare

    def seed_and_prepare(data: dict[str, Any]) -> None:
        import random

        random.seed(_seed("random", data.get("name", "")))
        prepare(data)

    spawn.prepare = seed_and_prepare


def _observe_parameters(installer: str, module: ModuleType) -> None:
    with guard.Contained(guard.PARAMETERS):
        from weir.reproducible.parameters import sources

        getattr(sources, installer)(module)


def _configure_torch(torch: ModuleType) -> None:
    from weir.reproducible import libraries

    global declined
    torch.manual_seed(_seed("torch"))
    obstacle = libraries.obstacle("PyTorch", torch.__version__, libraries.TORCH)
    obstacle = obstacle or libraries.obstacle("PyTorch", torch.__version__, libraries.TORCH_MODULE, torch.nn.Module())
    if obstacle:
        declined = True
        agent.warn(f"the script is neither verified nor resumed, because {obstacle}")
        return
    from weir.reproducible import hooks

    hooks.install()


def _configure_trainer(module: ModuleType) -> None:
    _observe_parameters("install_trainer", module)
    if declined:
        return
    from weir.reproducible import libraries, recovery

    if obstacle := libraries.obstacle("Transformers", sys.modules["transformers"].__version__, libraries.TRANSFORMERS):
        recovery.decline(obstacle)
        return
    from weir.reproducible import best, metrics, rotation, trainer

    trainer.install(module.Trainer)
    best.install_trainer(module.Trainer)
    rotation.install(module.Trainer)
    metrics.install_trainer(sys.modules["transformers.trainer_callback"].CallbackHandler)


def _configure_flash_attention(module: ModuleType) -> None:
    if not declined and hasattr(module, "_lazy_define_process_function"):
        from weir.reproducible import attention

        guard.call_before(module, "_lazy_define_process_function", attention.select_kernel, "attention may not be deterministic")


def _configure_lightning(package: ModuleType) -> None:
    _observe_parameters("install_lightning", package)
    if not declined:
        from weir.reproducible import best, lightning, metrics

        lightning.install(package)
        best.install_lightning(package)
        metrics.install_lightning(package)


def _configure_tensorboard(module: ModuleType) -> None:
    if not declined and "torch" in sys.modules:
        from weir.reproducible import metrics

        metrics.install_tensorboard(module.SummaryWriter)


def _configure_deepspeed(module: ModuleType) -> None:
    if not declined and hasattr(module, "DeepSpeedEngine"):
        from weir.reproducible import hooks

        hooks.install_deepspeed(module.DeepSpeedEngine)


def _configure_state_dict(module: ModuleType) -> None:
    if not declined and agent.plan().get("numbering") and hasattr(module, "_init_optim_state"):
        from weir.reproducible import hooks

        guard.wrap(module, "_init_optim_state", hooks.ignore_updates)


class _ImportWatcher:
    """A finder that lets the other finders locate a module, and runs an action after the module's code."""

    def __init__(self, actions: dict[str, Action]) -> None:
        self._actions = actions
        self._finding: set[str] = set()  # Another finder may delegate to all finders too.

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        if name not in self._actions or name in self._finding:
            return None
        self._finding.add(name)
        try:
            specs = (finder.find_spec(name, path, target) for finder in sys.meta_path if hasattr(finder, "find_spec"))
            spec = next(filter(None, specs), None)
        finally:
            self._finding.remove(name)
        if spec is None or spec.loader is None:
            return spec
        execute = spec.loader.exec_module

        def execute_and_act(module: ModuleType) -> None:
            execute(module)
            if module.__name__ == name and name in self._actions:  # The modules of a zip file share a loader.
                with guard.Contained(guard.CHECKPOINTS):
                    self._actions.pop(name)(module)

        spec.loader.exec_module = execute_and_act  # type: ignore[method-assign]
        return spec
