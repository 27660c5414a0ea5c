"""Observe argparse, Hydra, Trainer and Lightning. A later source replaces the values of an earlier one, except with a default."""

from __future__ import annotations

import sys
import sysconfig
import traceback
from collections.abc import Callable, Collection, Mapping
from types import ModuleType
from typing import Any

from weir._task import commits
from weir.reproducible import agent, guard

_PARSERS = ("argparse", "weir", "configargparse", "jsonargparse", "simple_parsing", "tap", "transformers")
_LAUNCHERS = ("torch", "accelerate", "deepspeed", "pip", "pytest")
# Trainer derives these from the time, the machine or the rank.
_INCIDENTAL_ARGUMENTS = ("logging_dir", "local_rank")
_LIGHTNING_SETTINGS = {"max_epochs": None, "max_steps": -1, "accumulate_grad_batches": 1, "gradient_clip_val": None, "precision": "32-true"}

_derived: dict[str, object] = {}
"""The values that TrainingArguments has given the fields which the script left alone."""


def install_argparse(module: ModuleType) -> None:
    for name in "parse_known_args", "parse_known_intermixed_args":
        guard.wrap(module.ArgumentParser, name, _parse)


def install_hydra_job(module: ModuleType) -> None:
    guard.call_before(module, "run_job", _note_job, guard.PARAMETERS)


def install_hydra_compose(module: ModuleType) -> None:
    guard.wrap(module, "compose", _compose)


def install_training_arguments(module: ModuleType) -> None:
    guard.wrap(module.TrainingArguments, "__post_init__", _derive_arguments)


def install_trainer(module: ModuleType) -> None:
    guard.call_before(module.Trainer, "train", _note_trainer, guard.PARAMETERS)


def install_lightning(package: ModuleType) -> None:
    guard.call_before(package.Trainer, "fit", _note_lightning, guard.PARAMETERS)


def _record(configuration: Mapping[str, object], defaults: Collection[str] = ()) -> None:
    from weir.reproducible.parameters import values

    if commits.rank_and_size()[0] == 0:
        agent.record_parameters(
            {name: (value, name.partition(".")[0] in defaults) for name, value in values.flatten(configuration).items()}
        )


def _parse(parse: Callable[..., Any], parser: Any, *arguments: Any, **keywords: Any) -> Any:
    result = parse(parser, *arguments, **keywords)
    with guard.Contained(guard.PARAMETERS):
        _note_arguments(parser, result[0])
    return result


def _note_arguments(parser: Any, namespace: object) -> None:
    if not _is_called_by_script():
        return
    parsed = getattr(namespace, "__dict__", {})
    if not type(parser).__module__.startswith("transformers."):  # The script has chosen the defaults too.
        _record(parsed)
        return
    parsed = {name: value for name, value in parsed.items() if name not in _INCIDENTAL_ARGUMENTS}
    _record(parsed, [name for name, value in parsed.items() if _is_same(value, parser.get_default(name))])


def _is_called_by_script() -> bool:
    """Report whether the script is parsing its arguments, instead of a launcher or a library."""
    callers = (frame.f_globals for frame, _ in traceback.walk_stack(sys._getframe()))
    caller = next((each for each in callers if _package_of(each) not in _PARSERS), {})
    file = str(caller.get("__file__", ""))
    if "-packages/" not in file and not file.startswith(sysconfig.get_path("stdlib")):
        return True
    return _package_of(caller) == _package_of(vars(sys.modules["__main__"])) and _package_of(caller) not in _LAUNCHERS


def _package_of(module_globals: Mapping[str, Any]) -> str:
    return str(getattr(module_globals.get("__spec__"), "name", "")).partition(".")[0]


def _is_same(value: object, other: object) -> bool:
    """Compare without calling the == of a tensor, or of the script's classes."""
    is_plain = isinstance(value, (bool, int, float, str, list, dict)) and isinstance(other, (bool, int, float, str, list, dict))
    return value is other or (is_plain and value == other)


def _note_job(*arguments: Any, **keywords: Any) -> None:
    omegaconf = sys.modules["omegaconf"]
    for value in (*arguments, *keywords.values()):  # Hydra's versions differ in the position of the configuration.
        if isinstance(value, omegaconf.DictConfig):
            sections = omegaconf.OmegaConf.to_container(value, resolve=False)
            _record({name: section for name, section in sections.items() if name != "hydra"})


def _compose(compose: Callable[..., Any], *arguments: Any, **keywords: Any) -> Any:
    configuration = compose(*arguments, **keywords)
    with guard.Contained(guard.PARAMETERS):
        _note_job(configuration)
    return configuration


def _derive_arguments(derive: Callable[..., Any], training_arguments: Any, *arguments: Any, **keywords: Any) -> Any:
    unset: list[str] = []
    with guard.Contained(guard.PARAMETERS):
        unset = _fields_with_defaults(training_arguments, {})
    result = derive(training_arguments, *arguments, **keywords)
    with guard.Contained(guard.PARAMETERS):
        _derived.clear()
        _derived.update({name: getattr(training_arguments, name, None) for name in unset})
    return result


def _fields_with_defaults(instance: Any, derived: Mapping[str, object]) -> list[str]:
    import dataclasses

    names = []
    for field in dataclasses.fields(instance):
        default = field.default if field.default_factory is dataclasses.MISSING else field.default_factory()
        if _is_same(getattr(instance, field.name, None), derived.get(field.name, default)):
            names.append(field.name)
    return names


def _note_trainer(trainer: Any, *_: object, **__: object) -> None:
    from weir.reproducible.parameters import values

    fields = {name: value for name, value in values.fields_of(trainer.args).items() if name not in _INCIDENTAL_ARGUMENTS}
    _record(fields, _fields_with_defaults(trainer.args, _derived))


def _note_lightning(trainer: Any, *arguments: Any, **keywords: Any) -> None:
    settings = {name: getattr(trainer, name, None) for name in _LIGHTNING_SETTINGS}
    _record(settings, [name for name, default in _LIGHTNING_SETTINGS.items() if _is_same(settings[name], default)])
    for value in (*arguments, *keywords.values()):  # The module and the data module have hparams.
        hparams = getattr(value, "hparams", None)
        if isinstance(hparams, dict):
            _record(hparams)
        elif hparams is not None and "omegaconf" in sys.modules:
            _note_job(hparams)
