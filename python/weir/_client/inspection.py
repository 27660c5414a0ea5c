"""Examine a training step by replay, and find where two training jobs part."""

from __future__ import annotations

import math
import re
from collections.abc import Mapping, Sequence
from typing import Any, Protocol

from weir._client.transport import API

Inspection = dict[str, Any]

# The relative difference up to which values count as equal. The last bits of the norm depend on the partitions.
_TOLERANCES = {"loss": 0.0, "gradient_norm": 1e-5}


class Run(Protocol):
    """What this module uses of `weir.Run`."""

    cluster: API
    content: dict[str, Any]
    id: str
    number: int

    def __init__(self, cluster: API, content: dict[str, Any]) -> None: ...
    def __getitem__(self, output: str) -> Any: ...
    def points(self, step: str = "") -> Sequence[Mapping[str, Any]]: ...
    def wait(self, *, quiet: bool = False) -> Run: ...


def failed_at(run: Run, step: str) -> int:
    """Return the training step at which a step of a run has failed, or 0."""
    failure = run.content.get("failure") or {}
    found = re.search(r"\btraining step (\d+)\b", failure.get("message", "")) if step in ("", failure.get("step")) else None
    return int(found[1]) if found else 0


def inspect(run: Run, at: int, step: str, *, quiet: bool) -> Inspection:
    """Replay a job up to a training step, and return the inspection of that step."""
    request = {"fork": {"run": run.id, "step": step, "at": at - 1, "inspect": True}}
    replay = type(run)(run.cluster, run.cluster.call("POST", "/runs", request)["run"])
    fork = replay.content["fork"]
    if not quiet:
        restored = (fork.get("checkpoint") or {}).get("version", 0)
        print(f"run {replay.number} examines step {at} of run {run.number}; steps to replay: {at - 1 - restored}")
    result: Inspection = replay.wait(quiet=quiet)[f"{fork['step']}.inspection"]
    for row in (result, *result["records"], *result["replicas"], *result["tensors"]):
        row.update({name: float(row[name]) for name in ("loss", "gradient_norm") if name in row})  # JSON has NaN as a string.
    return result


def diverge(runs: Sequence[Run], step: str, *, quiet: bool) -> dict[str, Any]:
    """Find where two jobs part, as Diverge in training/inspection does."""
    jobs = [_training_step(run, step) for run in runs]
    if any(job.get("reproducible") for job in jobs):
        query = "&".join(f"runs={run.id}&journals={job['name']}" for run, job in zip(runs, jobs, strict=True))
        journals = runs[0].cluster.call("GET", f"/compare?{query}")["journals"]
        return {"step": journals.get("step"), "metric_step": None, "tensors": [], "differences": _differences(runs, jobs)}
    series = [{point["step"]: point for point in run.points(job["name"])} for run, job in zip(runs, jobs, strict=True)]
    shared = min(
        max(*points, 0, job["outputs"].get("versions", 0), failed_at(run, job["name"]) - 1)
        for run, job, points in zip(runs, jobs, series, strict=True)
    )
    metric_step = next((n for n in sorted(series[0].keys() & series[1].keys()) if _metrics_differ(series[0][n], series[1][n])), None)

    def inspect_both(at: int) -> list[Inspection]:
        return [inspect(run, at, job["name"], quiet=quiet) for run, job in zip(runs, jobs, strict=True)]

    at = metric_step or shared + 1
    pair, found = inspect_both(at), None
    if tensors := _differing(pair, "digest"):  # An earlier update differs. Go back in growing strides, and then bisect.
        first, found, stride = 0, at - 1, 1
        while first < found:
            probe, stride = max(found - stride, (first + found) // 2), 2 * stride
            if earlier := _differing(inspect_both(probe + 1), "digest"):
                found, tensors = probe, earlier
            else:
                first = probe + 1
    elif all(each["replicas"] for each in pair):
        tensors = _differing(pair, "gradient_digest")
        found = at if tensors or _metrics_differ(pair[0], pair[1]) else None
    return {"step": found, "metric_step": metric_step, "tensors": tensors, "differences": _differences(runs, jobs)}


def _training_step(run: Run, name: str) -> dict[str, Any]:
    jobs: list[dict[str, Any]] = [
        job
        for job in run.content["steps"]
        if (job["operator"] in ("train", "replicate") or job.get("reproducible")) and not job.get("children") and name in ("", job["name"])
    ]
    if len(jobs) != 1:
        raise ValueError(f"run {run.number}: {len(jobs)} training steps match; select one with 'step'")
    return jobs[0]


def _metrics_differ(a: Mapping[str, Any], b: Mapping[str, Any]) -> bool:
    for name, tolerance in _TOLERANCES.items():
        if name not in a or name not in b:
            continue
        first, second = float(a[name]), float(b[name])
        if math.isnan(first) and math.isnan(second):
            continue
        if not math.isclose(first, second, rel_tol=tolerance):
            return True
    return False


def _differing(pair: Sequence[Inspection], digest: str) -> list[str]:
    a, b = ({tensor["name"]: tensor.get(digest) for tensor in each["tensors"]} for each in pair)
    return sorted(name for name in a.keys() | b.keys() if a.get(name) != b.get(name))


def _differences(runs: Sequence[Run], jobs: Sequence[Mapping[str, Any]]) -> list[dict[str, Any]]:
    """List the settings, the data and the parts of the platform that differ."""
    comparison = runs[0].cluster.call("GET", f"/compare?runs={runs[0].id}&runs={runs[1].id}")
    found = {row["name"]: row["values"] for row in (*comparison["settings"], *comparison["data"])}
    a, b = (_platform(run, job) for run, job in zip(runs, jobs, strict=True))
    for name in sorted(a.keys() | b.keys()):
        if (values := [a.get(name, ""), b.get(name, "")])[0] != values[1]:
            found.setdefault(name, values)
    return [{"name": name, "values": values} for name, values in found.items()]


def _platform(run: Run, job: Mapping[str, Any]) -> dict[str, str]:
    software = job.get("software") or {}
    own = {
        "edition": str(run.content["edition"]),
        "numerics": run.content["numerics"],
        "image": job["image"],
        "python": software.get("python", ""),
    }
    return own | {f"package {name}": version for name, version in software.get("packages", {}).items()}
