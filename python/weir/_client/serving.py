"""Import and deploy models."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import sys
import tempfile
import time
import warnings
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from weir import requirements
from weir._client.transport import API
from weir.errors import Conflict, Invalid
from weir.run import Run, fetch

# The workflow that imports a model. The export operator accepts only step outputs, so a first step passes the file
# through. That step declares that it has no code; by default, its code would be the working directory.
PUSH_WORKFLOW = """apiVersion: weir/v1
kind: Workflow
name: push
inputs: {{model: {{type: file}}{inputs}}}
steps:
  file: {{operator: command, with: {{code: none, command: [cp, -r, "${{inputs.model}}", {file}], files: {{model: {file}}}}}}}
  export: {{operator: export, with: {{model: "${{steps.file.model}}", name: {name}{settings}}}}}
"""
LOCK_FILE = "weir-python.lock"  # model.LockFile in Go
POLL_INTERVAL = 0.1
GATEWAY_TIMEOUT = 10


def push_workflow(model: Path, name: str, alias: str, has_reference: bool = False, **names: str | list[str] | bool | None) -> str:
    """Return the workflow that imports a model file into the registry. `names` are further settings of the export operator."""
    given = {key: value for key, value in {"alias": alias, **names}.items() if value or value is False}
    settings = "".join(f", {key}: {json.dumps(value, ensure_ascii=False)}" for key, value in given.items())
    settings, inputs = settings.replace("${", "$${"), ""
    if has_reference:
        settings, inputs = settings + ', reference: "${inputs.reference}"', ", reference: {type: file}"
    return PUSH_WORKFLOW.format(file=json.dumps(model.name), name=json.dumps(name), settings=settings, inputs=inputs)


@contextlib.contextmanager
def with_lock(model: Path, python: Mapping[str, Any] | None) -> Iterator[Path]:
    """Yield a copy of a model that includes the lock of a Python environment, or the model itself without one."""
    if python is None:
        yield model
        return
    if "requirements" not in python or python.keys() - {"requirements", "version", "preinstalled"}:
        raise TypeError(f"python: expected 'requirements', and optionally 'version' and 'preinstalled', got {list(python)}")
    version = python.get("version", "")
    if version != "" and not (isinstance(version, str) and re.fullmatch(r"3\.[1-9][0-9](\.[0-9]+)?", version)):
        raise ValueError(f"python: expected a version of at least 3.10 as a string, such as '3.12', got {version!r}")
    environment = dict(python)
    if isinstance(python["requirements"], (str, os.PathLike)):
        environment["file"] = python["requirements"]
    try:
        lock, problems = requirements.resolve(environment, Path())
    except requirements.RequirementsError as error:
        raise Invalid(400, f"python: {error}") from None
    for problem in problems:
        warnings.warn(problem, stacklevel=4)
    with tempfile.TemporaryDirectory(prefix="weir-push-") as temporary:
        copy = Path(temporary, "model")
        if model.is_dir():
            shutil.copytree(model, copy)
        else:
            copy.mkdir()
            shutil.copy(model, copy)
        (copy / LOCK_FILE).write_text(lock, "utf-8")
        yield copy


def _await_change(cluster: API, change: int) -> None:
    """Wait until the new version is loaded and the gateways have switched. Warn about gateways that take too long."""
    deadline = None
    while True:
        requested_at = time.monotonic()
        status = cluster.call("GET", "/deployments", change=change, what="deploying", limit=1)
        if not status["total"]:  # The coordinator has already waited a few seconds for the gateways.
            lagging = status.get("lagging_gateways")
            if not lagging:
                if problem := status.get("gateway_problem"):
                    warnings.warn(problem, stacklevel=4)
                return
            deadline = deadline or requested_at + GATEWAY_TIMEOUT
            now = time.monotonic()
            if now + (now - requested_at) > deadline:
                warnings.warn(
                    f"gateway on {', '.join(lagging)}: has not confirmed the change and may still use the previous routes", stacklevel=4
                )
                return
        time.sleep(POLL_INTERVAL)


def deploy(cluster: API, model: str | int | Run, name: str, settings: Mapping[str, Any]) -> str:
    """Deploy a model and wait until it serves requests."""
    request = dict(settings)
    if isinstance(model, str):
        request["model"] = model if "@" in model else f"{model}@latest"
    else:
        run = model if isinstance(model, Run) else fetch(cluster, model)
        versions = [version for version in cluster.call("GET", "/models")["versions"] if version["run_id"] == run.id]
        if versions:
            newest = max(versions, key=lambda version: str(version["created_at"]))
            request["model"] = f"{newest['model']}@{newest['version']}"
        else:  # The run has registered no model, so serve its checkpoints.
            request["follow_run"] = run.id
    if name:
        request["name"] = name
    response = cluster.call("POST", "/deployments", {"deployments": [request]})
    change, deployment = response["change"], str(response["names"][0])
    _await_change(cluster, change)
    for changed in cluster.call("GET", "/deployments", change=change, what="settings", limit=1)["deployments"]:
        for note in changed["notes"]:
            if note["change"] == change and note["what"] == "settings":
                print(f"{deployment}: {note['text']}", file=sys.stderr)
    for failed in cluster.call("GET", "/deployments", change=change, what="failed", limit=1)["deployments"]:
        reason = next(
            (note["text"] for note in reversed(failed["notes"]) if note["change"] == change), "the new version failed to start serving"
        )
        raise Conflict(409, f"{deployment}: {reason}")
    return deployment
