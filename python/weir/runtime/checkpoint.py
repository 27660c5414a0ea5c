"""The settings that a checkpoint holds beside its state dict, such as the hyperparameters of Lightning."""

from __future__ import annotations

import inspect
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import torch
from torch import nn

from weir.runtime import saved, statedict
from weir.training.errors import brief

_HYPERPARAMETERS = "hyper_parameters"
# The entries of Lightning's checkpoints that the module's outputs do not depend on, or that Checkpoint reads.
_LIGHTNING_KEYS = re.compile(r"pytorch-lightning_version|loops|callbacks|hyper_parameters|hparams_name|datamodule_\w+|\w*Precision\w*")
# The usual names for the progress of a training loop.
_PROGRESS_KEYS = re.compile(
    r"(\w+_)?(epoch|step|iter(ation)?|loss(es)?|acc(uracy)?|score|metric|opt(im(izer)?)?|scheduler|grad_scaler|rng|lr)s?(_num|_states?|_state_dict)?"
)
_CLI_KEYS = ("_instantiator", "_class_path")  # of LightningCLI; both name code to import
_HOOKS = ("configure_model", "on_load_checkpoint")


class Checkpoint:
    """A file with the state dict of the class `kind`. The explicit `arguments` take precedence over its hyperparameters."""

    def __init__(self, path: Path, kind: Any, arguments: Mapping[str, Any], report: saved.Report) -> None:
        self._path = path
        self._kind = kind
        self._arguments = dict(arguments)
        self._report = report
        self.content = statedict.read(path)
        self._entries: Mapping[Any, Any] = self.content if isinstance(self.content, Mapping) else {}
        self._has_loader = "pytorch-lightning_version" in self._entries and hasattr(kind, "load_from_checkpoint")
        stored = self._entries.get(_HYPERPARAMETERS)
        self._stored: dict[str, Any] = dict(stored) if isinstance(stored, Mapping) else {}
        self._group = str(self._entries.get("hparams_name"))  # the parameter, if any, that takes them as one dictionary
        self._parameters = inspect.signature(kind).parameters

    def build(self) -> Any:
        """Return the module, into which the state dict must still be loaded."""
        arguments = self._merged_arguments()
        changed = [name for name, value in arguments.items() if self._differs(name, value)]
        hooks = [name for name in _HOOKS if self._has_loader and _overrides(self._kind, name)]
        names = [f"{name} in {_HYPERPARAMETERS}" for name in changed] + [f"the hook {name}" for name in hooks]
        if not self._report.applies(names):
            return self._kind(**self._arguments)
        self._refuse_other_classes(arguments)
        if changed:
            self._report.notes.append(f"the module gets {', '.join(changed)} from the checkpoint's {_HYPERPARAMETERS}")
        module = self._kind(**arguments)
        if "configure_model" in hooks:
            module.configure_model()
        if "on_load_checkpoint" in hooks:
            module.on_load_checkpoint(self.content)
        return module

    def _merged_arguments(self) -> dict[str, Any]:
        stored = {name: value for name, value in self._stored.items() if name not in _CLI_KEYS}
        if self._group in self._parameters and not self._is_variadic(self._group):
            members = {name: value for name, value in self._arguments.items() if name in stored}
            others = {name: value for name, value in self._arguments.items() if name not in stored or name in self._parameters}
            return {self._group: stored | members} | others
        return {name: value for name, value in stored.items() if self._accepts(name)} | self._arguments

    def _is_variadic(self, name: str) -> bool:
        return self._parameters[name].kind is inspect.Parameter.VAR_KEYWORD

    def _accepts(self, name: str) -> bool:
        return name in self._parameters or any(map(self._is_variadic, self._parameters))

    def _differs(self, name: str, value: object) -> bool:
        """Report whether the constructor would get another value without the file."""
        if name in self._arguments:
            return False
        return name not in self._parameters or repr(self._parameters[name].default) != repr(value)  # == fails for tensors.

    def _refuse_other_classes(self, arguments: Mapping[str, Any]) -> None:
        for name, value in arguments.items():
            if name not in self._arguments and "_instantiator" in self._stored and _names_class(value):
                raise ValueError(
                    f"{name} in {_HYPERPARAMETERS} has a class_path, which Weir does not import; "
                    f"specify a subclass whose constructor builds {name} itself"
                )

    def check(self, module: nn.Module, records: torch.Tensor | None) -> None:
        """Compare the loaded module with Lightning's, or else warn of the entries that it may depend on."""
        if self._has_loader and self._report.verifies:
            try:
                library = self._load_with_lightning()
            except Exception as error:  # Weir also accepts the prefixes of wrappers, for example.
                self._report.warnings.append(f"the module is not verified against load_from_checkpoint, which fails: {brief(error)[:300]}")
            else:
                self._compare(module, library, records)
        unknown = [] if self._has_loader else self._unknown_entries(module)
        if "_instantiator" in self._stored:  # It converts values to the annotated types.
            unknown.append(f"_instantiator in {_HYPERPARAMETERS}")
        remedy = "pass what the constructor needs in --arguments, and save only the state dict"
        self._report.unchecked(unknown, "cannot check the effect", remedy)

    def _load_with_lightning(self) -> nn.Module:
        """Call Lightning's loader. It unpickles nothing unsafe in any version, because `statedict.read` has accepted the file."""
        overrides = dict(self._arguments)
        if "_instantiator" in self._stored:
            overrides["_instantiator"] = None
        if "weights_only" in inspect.signature(self._kind.load_from_checkpoint).parameters:
            overrides["weights_only"] = True
        library: nn.Module = self._kind.load_from_checkpoint(self._path, map_location="cpu", **overrides)
        return library.eval()

    def _compare(self, module: nn.Module, library: nn.Module, records: torch.Tensor | None) -> None:
        own, expected = module.state_dict(), library.state_dict()
        tensors = [name for name, value in expected.items() if isinstance(value, torch.Tensor)]
        is_equal = own.keys() == expected.keys() and all(saved.agree(own[name], expected[name]) for name in tensors)
        if is_equal and records is not None:
            is_equal = saved.agree(statedict.call(module, records), statedict.call(library, records))
        if is_equal:
            return
        if unknown := self._unknown_entries(module):
            raise ValueError(
                f"the module differs from that of load_from_checkpoint, and Weir does not apply {', '.join(unknown)}; "
                "save the state dict of the loaded module, and pass its --arguments"
            )
        raise ValueError("the module differs from that of load_from_checkpoint; register its random constants as buffers, and train again")

    def _unknown_entries(self, module: nn.Module) -> list[str]:
        if statedict.fits(self._entries, module):
            return []
        unknown = [f"{name} in {_HYPERPARAMETERS}" for name in self._stored if not self._is_used(name)]
        for key, value in self._entries.items():
            is_known = _LIGHTNING_KEYS.fullmatch(str(key)) or _PROGRESS_KEYS.fullmatch(str(key))
            is_passed = key in self._arguments or (isinstance(value, Mapping) and value.keys() <= self._arguments.keys())
            if not is_known and not is_passed and not statedict.contains(value, module):
                unknown.append(f"{key} in the checkpoint")
        return unknown

    def _is_used(self, name: str) -> bool:
        return name in _CLI_KEYS or self._accepts(name) or self._group in self._parameters


def _overrides(kind: type, hook: str) -> bool:
    return hasattr(kind, hook) and getattr(kind, hook).__module__.partition(".")[0] not in ("lightning", "pytorch_lightning")


def _names_class(value: object) -> bool:
    if isinstance(value, Mapping):
        return "class_path" in value or any(map(_names_class, value.values()))
    return isinstance(value, list) and any(map(_names_class, value))
