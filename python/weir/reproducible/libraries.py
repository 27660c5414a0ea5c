"""The private names of other libraries on which Weir relies, and the versions on which the soak runs generated scripts.

A library may remove such a name in any release. The feature is then declined with a warning, and the script still runs.
"""

from __future__ import annotations

import contextlib
import pkgutil
from collections.abc import Iterable, Iterator
from operator import attrgetter

from weir.reproducible import agent, introspection

TESTED_VERSIONS = {"Transformers": ("4.57", "5.27"), "Lightning": ("2.2", "2.6")}

TORCH = (
    "torch:_C._set_deterministic_algorithms",
    "torch:Tensor._values",
    "torch:Tensor._version",
    "torch._compile:_disable_dynamo",
    "torch.nn.parallel:DistributedDataParallel._pre_forward",
    "torch.optim:Optimizer.profile_hook_step",
    "torch.utils._pytree:tree_flatten",
    "torch.utils.data:DataLoader._get_iterator",
    "torch.utils.data.dataloader:_BaseDataLoaderIter",
)
TORCH_LOADERS = (
    "torch.utils.data:DataLoader._index_sampler",
    "torch.utils.data._utils.fetch:_MapDatasetFetcher.fetch",
    "torch.utils.data._utils.signal_handling:_set_worker_signal_handlers",
    "torch.utils.data.dataloader:_DatasetKind.Map",
    "torch.utils.data.dataloader:_MultiProcessingDataLoaderIter._next_data",
    "torch.utils.data.dataloader:_MultiProcessingDataLoaderIter._reset",
    "torch.utils.data.dataloader:_MultiProcessingDataLoaderIter._try_get_data",
    "torch.utils.data.dataloader:_MultiProcessingDataLoaderIter._try_put_index",
    "torch.utils.data.dataloader:_SingleProcessDataLoaderIter._next_index",
)
TORCH_LOADER_ATTRIBUTES = {
    "DataLoader": {"_dataset_kind", "_iterator"},
    "_BaseDataLoaderIter": {"_base_seed", "_index_sampler", "_num_workers", "_num_yielded", "_persistent_workers"},
    "_MultiProcessingDataLoaderIter": {"_index_queues", "_send_idx", "_shutdown"},
    "_SingleProcessDataLoaderIter": {"_dataset_fetcher"},
}
TORCH_MODULE = ("_buffers", "_modules", "_non_persistent_buffers_set", "_parameters")
TORCH_DISTRIBUTED = ("torch.distributed.distributed_c10d:_get_default_store",)
TORCH_DDP = ("_join_config.enable", "parameters_to_ignore")
TRANSFORMERS = ("transformers.trainer_callback:ExportableState", "transformers.trainer_utils:has_length")
TRANSFORMERS_TRAINER = ("_load_from_checkpoint", "_train_batch_size", "callback_handler.callbacks", "get_batch_samples")
TRANSFORMERS_BEST = ("_get_output_dir", "_load_best_model", "_save_checkpoint", "state.best_global_step")
LIGHTNING = ("loops._FitLoop.run", "loops._Loop._load_from_state_dict")
LIGHTNING_TRAINER = (
    "_logger_connector.log_metrics",
    "fit_loop.epoch_loop._results.update_metrics",
    "fit_loop.epoch_loop.advance",
    "fit_loop.epoch_loop.on_run_start",
    "fit_loop.epoch_progress.current",
    "fit_loop.on_run_start",
)


def obstacle(library: str, version: str, names: Iterable[str], owner: object = None) -> str:
    """Return why a library cannot be used, or "". The names are attributes of `owner`, or have the form `module:attribute`."""
    for name in names:
        try:
            if owner is None:
                pkgutil.resolve_name(name)
            else:
                attrgetter(name)(owner)
        except (AttributeError, ImportError):
            return _lacks(library, version, name.replace(":", "."))
    return ""


def loader_obstacle(version: str) -> str:
    """Return why PyTorch's loaders cannot be tracked, or "". It reads their code, because an instance would start workers."""
    if reason := obstacle("PyTorch", version, TORCH_LOADERS):
        return reason
    for name, attributes in TORCH_LOADER_ATTRIBUTES.items():
        kind = pkgutil.resolve_name(f"torch.utils.data.dataloader:{name}")
        if missing := attributes - introspection.assigned_attributes(kind):
            return _lacks("PyTorch", version, f"{name}.{min(missing)}")
    return ""


def _lacks(library: str, version: str, name: str) -> str:
    return f"{library} {version} lacks {name}; use a tested version of {library}, or upgrade Weir"


def warn_if_untested(library: str, version: str) -> None:
    if ".".join(version.split(".")[:2]) not in TESTED_VERSIONS[library]:
        agent.warn(f"resuming is not tested with {library} {version}; check the verdict of each restart")


@contextlib.contextmanager
def replaced(instance: object, name: str, value: object) -> Iterator[None]:
    """Replace a method or an attribute of one object for a while."""
    attributes = vars(instance)
    existed, earlier = name in attributes, attributes.get(name)
    attributes[name] = value
    try:
        yield
    finally:
        if existed:
            attributes[name] = earlier
        else:
            attributes.pop(name, None)
