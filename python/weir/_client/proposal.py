"""Generate the workflow for a table that `train` runs and `init` writes."""

from __future__ import annotations

import inspect
import json
import os
import re
import warnings
from collections.abc import Mapping
from difflib import get_close_matches
from pathlib import Path
from typing import Any

from weir import frames
from weir._client import dtypes, leaderboard, submission
from weir._client.transport import API
from weir._shared import directories
from weir._workflow import source
from weir._workflow.spec import Spec

# The workflow setting for each keyword argument of train.
SETTINGS = {
    "epochs": "train.epochs",
    "batch": "train.batch",
    "learning_rate": "train.optimizer.rate",
    "optimizer": "train.optimizer",
    "workers": "train.workers",
    "python": "train.python",
    "validation": "split.validation",
    "categories": "split.categories",
    "weight": "split.weight",
    "group": "split.group",
    "stratify": "split.stratify",
}
ARGUMENTS = "train.model.arguments"
DATASET_REFERENCE = re.compile(r"[a-z0-9][a-z0-9-]*(@[a-z0-9_-]+)?")
DERIVED_PARAMETERS = ("inputs", "outputs")  # constructor parameters that are derived from the data


def plan(
    cluster: API,
    model: Any,
    data: Any,
    label: str,
    name: str,
    deploy: str,
    options: Mapping[str, Any],
    settings: Mapping[str, Any],
    arguments: Mapping[str, Any],
) -> tuple[Spec, dict[str, Any]]:
    """Return the workflow that trains a model on a table, and its inputs."""
    if data is None:
        model, data = None, model
    if isinstance(data, type):
        raise TypeError(f"train: missing table; pass it after the model, as in train({data.__name__}, 'digits.csv', label='digit')")
    overrides = {SETTINGS[key]: value for key, value in options.items() if value is not None} | dict(settings)
    if isinstance(optimizer := overrides.get("train.optimizer"), str):
        overrides["train.optimizer"] = {"name": optimizer}
    # Constructor arguments whose names collide with the arguments of train are passed in settings.
    arguments = {**overrides.pop(ARGUMENTS, {}), **arguments}
    code = _code_of(model, arguments, [*options, "label", "deploy", "name", "settings", "tags", "note", "fresh"])
    if code and arguments:
        overrides[ARGUMENTS] = arguments
    request: dict[str, Any] = {
        "label": label,
        "name": name or deploy,
        "deploy": deploy,
        "class": _class_name(code),
        "settings": submission.settings(overrides),
    }
    if frames.is_frame(data):
        data, request["categorical"] = dtypes.for_training(data, settings.get("split.text") or ())
    text, inputs = _propose(cluster, data, request)
    return Spec("workflow.yaml", text, code.directory if code else Path(), code.files if code else {}), inputs


def write(
    cluster: API, directory: Path, data: Any, model: Any, label: str, settings: Mapping[str, Any], arguments: Mapping[str, Any]
) -> Path:
    """Write a workflow for a table to a directory."""
    target = directory / "workflow.yaml"
    if target.exists():
        raise FileExistsError(f"{target}: already exists; delete it or choose another directory")
    categorical: list[str] = []
    if frames.is_frame(data):
        data, categorical = dtypes.for_training(data, settings.get("split.text") or ())
        directory.mkdir(parents=True, exist_ok=True)
        table = directory / "table.csv"
        frames.write_csv(data, table)
        data = table
    overrides = dict(settings)
    arguments = {**overrides.pop(ARGUMENTS, {}), **arguments}
    code = _code_of(model, arguments, ["label", "settings"])
    if code and arguments:
        overrides[ARGUMENTS] = arguments
    if code and code.directory and code.directory.resolve() != directory.resolve():
        overrides["train.model.code"] = os.path.relpath(code.directory, directory)
    path = os.path.relpath(data, directory) if _is_file(data) else ""
    name = re.sub("[^a-z0-9]+", "-", directory.resolve().name.lower()).strip("-")
    request = {"label": label, "name": name, "path": path, "class": _class_name(code), "settings": submission.settings(overrides)}
    text, _ = _propose(cluster, data, {**request, "categorical": categorical})
    directory.mkdir(parents=True, exist_ok=True)
    for file, content in (code.files if code else {}).items():
        (directory / file).parent.mkdir(parents=True, exist_ok=True)
        (directory / file).write_text(content, "utf-8")
    target.write_text(text, "utf-8")
    return target


def _propose(cluster: API, data: Any, request: dict[str, Any]) -> tuple[str, dict[str, Any]]:
    """Return a workflow for a table, and its inputs."""
    inputs: dict[str, Any] = {}
    if isinstance(data, (str, os.PathLike)) and (records := directories.record_files(Path(data))):
        if not request["class"]:
            raise TypeError(
                f"{data}: only a PyTorch module can decode files; pass a class with a prepare method, as in train(Net, 'photos')"
            )
        inputs["data"] = data
        request["data"] = submission.upload_names(cluster, Path(data), records)  # The workflow depends only on the classes.
        request.setdefault("path", os.fspath(data))
    elif frames.is_frame(data) or _is_file(data):
        inputs["data"] = data
        request["data"] = submission.upload_sample(cluster, data)
        request.setdefault("path", "table.csv" if frames.is_frame(data) else os.fspath(data))
    elif isinstance(data, str) and DATASET_REFERENCE.fullmatch(data):
        request["data"] = data
    elif isinstance(data, (str, os.PathLike)):
        path = Path(data)
        matches = get_close_matches(path.name, [other.name for other in path.parent.iterdir()] if path.parent.is_dir() else [], 1)
        raise FileNotFoundError(f"{path}: no such file" + (f" (did you mean {path.with_name(matches[0])}?)" if matches else ""))
    else:
        raise TypeError(f"table: expected a path, a data frame or a dataset name, got {type(data).__name__}")
    response = cluster.call("POST", "/workflows/propose", request)
    if leaderboard.applies(request):
        response = leaderboard.choose(cluster, inputs.get("data"), request, response)
    for note in response["notes"]:
        warnings.warn(note, stacklevel=5)
    return response["workflow"], inputs


def _is_file(data: Any) -> bool:
    return isinstance(data, (str, os.PathLike)) and bool(submission.find(Path(data)) or directories.record_files(Path(data)))


def _class_name(code: source.Source | None) -> str:
    return code.reference.replace(".py:", ":") if code else ""


def _code_of(model: Any, arguments: Mapping[str, Any], known: list[str]) -> source.Source | None:
    """Return the source of a model class, after checking the arguments against its constructor."""
    if model is None:
        if arguments:
            name = next(iter(arguments))
            matches = get_close_matches(name, known, 1)
            advice = f"did you mean {matches[0]!r}?" if matches else "pass other workflow settings as in settings={'train.clip_norm': 1}"
            raise TypeError(f"unknown argument {name!r} ({advice})")
        return None
    if not isinstance(model, type):
        type_name = type(model).__name__
        raise TypeError(
            f"model: expected a class, because each worker instantiates it, got an instance of {type_name}; pass the class and "
            "its constructor arguments"
        )
    if not hasattr(model, "forward"):
        raise TypeError(f"{model.__name__}: not a model; subclass torch.nn.Module and define forward")
    _check_arguments(model, arguments, known)
    for name, value in arguments.items():
        try:
            json.dumps(value)
        except TypeError:
            raise TypeError(
                f"argument {name}: {type(value).__name__} cannot be sent to workers as JSON; use a number, string, list or dictionary"
            ) from None
    return source.locate(model)


def accepts(model: Any, name: str) -> bool:
    """Report whether `model` is a class whose own constructor accepts a keyword argument."""
    if not isinstance(model, type) or getattr(inspect.getattr_static(model, "__init__"), "__module__", "") == "torch.nn.modules.module":
        return False
    parameters = inspect.signature(model).parameters
    return name in parameters or any(p.kind is p.VAR_KEYWORD for p in parameters.values())


def _check_arguments(model: type, arguments: Mapping[str, Any], known: list[str]) -> None:
    parameters = dict(list(inspect.signature(model.__init__).parameters.items())[1:])  # type: ignore[misc]
    has_kwargs = any(p.kind is p.VAR_KEYWORD for p in parameters.values())
    names = [name for name, p in parameters.items() if p.kind in (p.POSITIONAL_OR_KEYWORD, p.KEYWORD_ONLY)]
    for name in arguments:
        if name not in names and not has_kwargs:
            matches = get_close_matches(name, [*names, *known], 1)
            advice = f"did you mean {matches[0]!r}?" if matches else f"the constructor accepts: {', '.join(names) or 'none'}"
            raise TypeError(f"unknown argument {name!r} for train or {model.__name__} ({advice})")
    missing = [
        name
        for name in names
        if parameters[name].default is inspect.Parameter.empty and name not in arguments and name not in DERIVED_PARAMETERS
    ]
    if missing:
        name = missing[0]
        fix = f"settings={{{ARGUMENTS!r}: {{{name!r}: …}}}}, because train also has an argument {name}" if name in known else f"{name}=…"
        raise TypeError(f"{model.__name__}: missing constructor argument {', '.join(missing)}; add {fix}")
