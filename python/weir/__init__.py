"""Train models, submit and inspect runs, and request predictions on a Weir cluster."""

import sys
from importlib import import_module
from types import ModuleType
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:  # For editors and type checkers. _EXPORTS lists the same names for use at run time.
    from weir import callbacks as callbacks
    from weir import steps as steps
    from weir.approval import Approval as Approval
    from weir.causal import causal_lm_stages as causal_lm_stages
    from weir.client import Answer as Answer
    from weir.client import Client as Client
    from weir.cluster import Cluster as Cluster
    from weir.cluster import add_schedule as add_schedule
    from weir.cluster import approvals as approvals
    from weir.cluster import deploy as deploy
    from weir.cluster import evaluate as evaluate
    from weir.cluster import evaluation as evaluation
    from weir.cluster import init as init
    from weir.cluster import models as models
    from weir.cluster import predict as predict
    from weir.cluster import push as push
    from weir.cluster import run as run
    from weir.cluster import runs as runs
    from weir.cluster import schedule as schedule
    from weir.cluster import submit as submit
    from weir.cluster import train as train
    from weir.declare import model as model
    from weir.devcluster import dev as dev
    from weir.embedding import Embedding as Embedding
    from weir.embedding import records as records
    from weir.errors import Conflict as Conflict
    from weir.errors import Denied as Denied
    from weir.errors import Invalid as Invalid
    from weir.errors import NoTable as NoTable
    from weir.errors import NotFound as NotFound
    from weir.errors import Refused as Refused
    from weir.errors import RunFailed as RunFailed
    from weir.errors import Unreachable as Unreachable
    from weir.gpu import device as device
    from weir.keys import kv as kv
    from weir.kinds import File as File
    from weir.kinds import Folder as Folder
    from weir.kinds import Model as Model
    from weir.kinds import Table as Table
    from weir.logical import LogicalTime as LogicalTime
    from weir.logical import logical_time as logical_time
    from weir.loop import DistributedOptimizer as DistributedOptimizer
    from weir.operators import operator as operator
    from weir.pretrained import features as features
    from weir.pretrained import load as load
    from weir.reduction import ordered as ordered
    from weir.run import Line as Line
    from weir.run import Run as Run
    from weir.run import Runs as Runs
    from weir.saving import checkpoint as checkpoint
    from weir.schedules import Schedule as Schedule
    from weir.task import output as output
    from weir.task import report as report
    from weir.task import should_stop as should_stop
    from weir.workflows import each as each
    from weir.workflows import failure as failure
    from weir.workflows import step as step
    from weir.workflows import when as when
    from weir.workflows import workflow as workflow

# The public names by module. A module is imported on first access, so "import weir" is fast and does not need PyTorch.
_EXPORTS = {
    "approval": "Approval",
    "callbacks": "",
    "causal": "causal_lm_stages",
    "client": "Answer Client",
    "cluster": "Cluster add_schedule approvals deploy evaluate evaluation init models predict push run runs schedule submit train",
    "declare": "model",
    "devcluster": "dev",
    "embedding": "Embedding records",
    "errors": "Conflict Denied Invalid NoTable NotFound Refused RunFailed Unreachable",
    "keys": "kv",
    "kinds": "File Folder Model Table",
    "operators": "operator",
    "run": "Line Run Runs",
    "steps": "",  # The module itself is public.
    "pretrained": "features load",
    "loop": "DistributedOptimizer",
    "gpu": "device",
    "reduction": "ordered",
    "saving": "checkpoint",
    "logical": "LogicalTime logical_time",
    "schedules": "Schedule",
    "task": "output report should_stop",
    "workflows": "each failure step when workflow",
}
_MODULES = {name: module for module, names in _EXPORTS.items() for name in names.split()}
__all__ = sorted({*_MODULES, *(module for module, names in _EXPORTS.items() if not names)})


def __getattr__(name: str) -> Any:
    if name == "__version__":
        from importlib.metadata import PackageNotFoundError, version

        try:
            return version("weir-ml")
        except PackageNotFoundError:  # The package was extracted from the binary, or runs from a source tree.
            return "unknown"
    if name in _EXPORTS and not _EXPORTS[name]:
        return import_module(f"weir.{name}")
    if name not in _MODULES:
        raise AttributeError(f"module 'weir' has no attribute {name!r}", name=name, obj=sys.modules[__name__])
    value = getattr(import_module(f"weir.{_MODULES[name]}"), name)
    globals()[name] = value
    return value


def __dir__() -> list[str]:
    return __all__


class _Package(ModuleType):
    def __setattr__(self, name: str, value: object) -> None:
        """Keep a submodule from shadowing a public function of the same name, such as `run`."""
        if not (name in _MODULES and isinstance(value, ModuleType)):
            super().__setattr__(name, value)


sys.modules[__name__].__class__ = _Package
