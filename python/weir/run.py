"""A workflow run: its state, logs, metrics and outputs."""

from __future__ import annotations

import contextlib
import json
import os
import sys
import time
import warnings
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path
from typing import TYPE_CHECKING, Any, TextIO
from urllib.parse import quote, urlencode

from weir import frames
from weir._client import inspection, submission, tensorboard
from weir._client.transport import API
from weir._shared import display
from weir._workflow.spec import Workflow
from weir.approval import Approval, decide, pending
from weir.errors import NoOutput, NotFound, Refused, RunFailed

if TYPE_CHECKING:
    import pandas


PREFIX = "/api/v1"  # path prefix of the HTTP API
TERMINAL_STATES = ("succeeded", "failed", "cancelled")
GROUPS = ("tags", "metrics", "params")  # groups of summary columns, in display order
STREAM_IDLE_TIMEOUT = 60.0  # seconds after which an idle stream is considered dead; the server sends a heartbeat every 15


@dataclass(frozen=True)
class Line:
    """A log line of a task.

    Attributes:
        time: The timestamp.
        task: The ID of the task that wrote the line.
        stream: The stream that the line was written to.
        text: The text of the line.
    """

    time: str
    # The format is "<run>/<step>/<attempt>/<role>/<index>/<start>".
    task: str
    stream: str
    text: str

    def __str__(self) -> str:
        return self.text


class Log(Iterator[Line]):
    """An iterator of log lines. Notebooks display it as the log text."""

    def __init__(self, run: Run, step: str, follow: bool) -> None:
        self._run, self._step = run, step
        self._lines = self._read(follow)

    def __next__(self) -> Line:
        return next(self._lines)

    def _read(self, follow: bool) -> Iterator[Line]:
        query = urlencode({"step": self._step, "follow": str(follow).lower()})
        for response in self._run.cluster.servers.stream_lines(f"{PREFIX}/runs/{self._run.id}/logs?{query}", STREAM_IDLE_TIMEOUT):
            for line in json.loads(response).get("lines", []):
                yield Line(line["time"], line["task_id"], line["stream"], line["text"])

    def __repr__(self) -> str:
        return "\n".join(map(str, self._read(follow=False))) or "no log output"


class Points(frames.Rows):
    """The metrics that a step logged, with one dictionary per training step. Notebooks plot each metric."""

    def _repr_html_(self) -> str:
        return display.curves(self, [name for name in self.columns() if name != "step"]) if self else super()._repr_html_()


class Run(Mapping[str, Any]):
    """A workflow run: a mapping of its outputs by name, such as `run["evaluate.accuracy"]`.

    The object is a snapshot; `wait` and `refresh` update it.

    Attributes:
        id: The run ID.
        number: The run number.
        workflow: The workflow name.
        state: The state, such as `"running"`, `"succeeded"`, `"failed"` or `"cancelled"`.
        not_exact: Why a restart of a reproducible script may have changed the result, or `""`.
        content: The full description of the run, as `weir run show -o json` prints it.
    """

    def __init__(self, cluster: API, content: dict[str, Any]) -> None:
        self.cluster = cluster
        self._update(content)

    def _update(self, content: dict[str, Any]) -> None:
        self.content = content
        self.id: str = content["id"]
        self.number: int = content["number"]
        self.workflow: str = content["workflow"]
        self.state: str = content["state"]
        self.not_exact: str = content.get("not_exact", "")
        outputs = {f"{step['name']}.{name}": value for step in content["steps"] for name, value in step["outputs"].items()}
        self._outputs: dict[str, Any] = {**outputs, **(content["outputs"] if self.state == "succeeded" else {})}

    def __getitem__(self, output: str) -> Any:
        if output not in self._outputs and self._is_joined(output):
            with contextlib.suppress(NotFound):
                return self._download_value(output)
        if output not in self._outputs:
            raise NoOutput(f"run {self.number} (last known state: {self.state})", output, self._outputs)
        if _is_blob_reference(self._outputs[output]):  # The value was too large to be inlined in the run.
            self._outputs[output] = self._download_value(output)
        return self._outputs[output]

    def _is_joined(self, output: str) -> bool:
        """Report whether an output is a list that the cluster joins from the items of a loop."""
        loops = [step["name"] for step in self.content["steps"] if (step.get("children") or {}).get("loop")]
        return any(output.startswith(f"{name}.") and not output.startswith(f"{name}.best.") for name in loops)

    def _download_value(self, output: str) -> Any:
        return json.loads(self.cluster.send("GET", f"/runs/{self.id}/files/{quote(output, safe='')}"))

    def __contains__(self, output: object) -> bool:
        return output in self._outputs

    def __iter__(self) -> Iterator[str]:
        return iter(self._outputs)

    def __len__(self) -> int:
        return len(self._outputs)

    def __bool__(self) -> bool:
        return True

    def refresh(self) -> Run:
        """Fetch the current state and return the run."""
        self._update(self.cluster.call("GET", f"/runs/{self.id}")["run"])
        return self

    def wait(self, *, quiet: bool = False) -> Run:
        """Block until the run finishes, printing its progress.

        Args:
            quiet: Whether to suppress the progress output.

        Returns:
            The run.

        Raises:
            RunFailed: The run failed or was canceled.
        """
        progress = _ProgressPrinter(None if quiet else sys.stdout)
        while self.state not in TERMINAL_STATES:
            try:
                for line in self.cluster.servers.stream_lines(f"{PREFIX}/runs/{self.id}/events", STREAM_IDLE_TIMEOUT):
                    event = json.loads(line)
                    if "error" in event:  # for example, after a leader change
                        break
                    self._update(event["run"])
                    progress.update(self, event["progress"])
            except OSError:
                self.refresh()  # raises Unreachable if no coordinator responds
            if self.state not in TERMINAL_STATES:
                time.sleep(0.2)
        progress.finish(self)
        if self.state != "succeeded":
            raise RunFailed(self, self._failure_message())
        return self

    def _failure_message(self) -> str:
        if self.state == "cancelled":
            return f"run {self.number} was cancelled"
        failure = self.content.get("failure") or {}
        message = f"run {self.number} failed: step {failure.get('step')}: {failure.get('message')}"
        return message + "".join(f"\n{line}" for line in self._traceback())

    def _traceback(self) -> list[str]:
        """Return the Python traceback of the user code that failed, if any."""
        try:
            cause = self.cluster.call("GET", f"/runs/{self.id}/cause")["cause"]
        except (Refused, OSError):  # The traceback is optional; the caller has the failure message.
            return []
        # Lines with this prefix repeat the failure message.
        lines = [str(line["text"]) for line in cause["lines"] if not line["text"].startswith("weir: ")]
        starts = [index for index, line in enumerate(lines) if line.startswith("Traceback ")]
        return ["", *lines[starts[-1] :]] if starts else []

    def points(self, step: str = "", *, outline: bool = False) -> Points:
        """Return the metrics that a step logged, such as the loss, with one dictionary per training step.

        Notebooks plot the result.

        Args:
            step: The workflow step whose metrics to return. By default the cluster selects one.
            outline: Return only about 1,000 values of each metric, including its extremes. Use it for millions of steps.
        """
        points, after = Points(), 0
        options: dict[str, Any] = {"outline": "true"} if outline else {}
        while True:
            response = self.cluster.call("GET", f"/runs/{self.id}/points", step=step, after=after, limit=10_000, **options)
            points += [{"step": point["step"], **point["values"]} for point in response["points"]]
            if not response["more"] or not response["points"]:
                return points
            step, after = response["step"], points[-1]["step"]

    def metrics(self, step: str = "", *, outline: bool = False) -> pandas.DataFrame:
        """Return the result of `points` as a data frame indexed by training step, as in `run.metrics().loss.plot()`."""
        frame = self.points(step, outline=outline).frame()
        return frame.set_index("step") if len(frame) else frame

    def usage(self, step: str = "") -> list[dict[str, Any]]:
        """Return the CPU and memory usage of up to 1,000 processes of the run, or of one step.

        Each has its `step`, `name`, `node` and `reserved` resources. `cpu_seconds` and `peak_memory_bytes` are None if
        they were not measured. A process that ran for five seconds also has the curves `cpu_cores` and `memory_bytes`,
        with one value for each of `times`.

        Raises:
            NotFound: The run has no such step.
        """
        processes: list[dict[str, Any]] = self.cluster.call("GET", f"/runs/{self.id}/usage", step=step, limit=1000)["processes"]
        for process in processes:
            for total in ("cpu_seconds", "peak_memory_bytes"):
                process.setdefault(total, None)
            for curve in ("cpu_cores", "memory_bytes"):
                process[curve] = [float(value) for value in process[curve]]  # JSON has NaN as a string.
        return processes

    def trials(self, step: str = "") -> frames.Rows:
        """Return the trials of a hyperparameter search, as in `run.trials().frame()`.

        Each has `run`, `state` (such as `"succeeded"` or `"pruned"`), `reason`, its loop values under keys such as
        `"each.lr"`, and the outputs that the workflow references.

        Args:
            step: The loop step. Defaults to the first loop that selects a best trial.

        Raises:
            ValueError: The run has no such loop.
        """
        loops = {each["name"]: each["children"] for each in self.content["steps"] if (each.get("children") or {}).get("best")}
        loop = loops.get(step or next(iter(loops), ""))
        if loop is None:
            raise ValueError(f"run {self.number}: there is no such search; its loops with 'best' are {list(loops)}")
        if loop.get("pages"):
            raise ValueError(f"run {self.number}: the loop has over 1,000 items; list them with 'weir run items'")
        rows = frames.Rows()
        for child in loop["list"]:
            value = json.loads(child["each"] or "{}")
            values = {f"each.{name}": v for name, v in value.items()} if isinstance(value, dict) else {"each": value}
            state = "pruned" if child.get("pruned") else child["state"]
            rows.append({"run": child["number"] or None, "state": state, **values, **child["outputs"], "reason": child["reason"]})
        return rows

    def evaluation(self, step: str = "") -> dict[str, Any]:
        """Return the report of an `evaluate` step. docs/guides/evaluation.md describes its fields.

        Args:
            step: The step. Defaults to the `evaluate` step that finished last.

        Raises:
            NotFound: The run has no such report.
        """
        report: dict[str, Any] = self.cluster.call("GET", f"/runs/{self.id}/report", step=step)["report"]
        return report

    def tensorboard(self, folder: str | Path = "logs") -> Run:
        """Write the run's metrics as TensorBoard event files, and keep updating them while this process runs.

        Args:
            folder: The log directory.

        Returns:
            The run.
        """
        tensorboard.write(self.cluster, self.id, folder)
        return self

    def logs(self, step: str = "", *, follow: bool = False) -> Log:
        """Return an iterator over the run's log lines.

        Args:
            step: The workflow step whose logs to return. Defaults to all steps.
            follow: Whether to stream new lines until the run finishes.
        """
        return Log(self, step, follow)

    def save(self, output: str, path: str | Path = ".") -> Path:
        """Download a file output. A directory is downloaded as a tar archive.

        A set of a split, such as `"split.test"`, is downloaded as a table with its original columns. The extension of `path` selects
        its format; by default, Parquet and JSON Lines are kept, and other formats become CSV.

        Args:
            output: The output name, such as `"predict.table"`, or `"fit.checkpoint"` for the weights of a script. An output that
                comes from a checkpoint, or from before a retry, causes a warning.
            path: The destination file, or an existing directory.

        Returns:
            The path of the downloaded file.
        """
        if isinstance(value := self.get(output), Mapping) and {"files", "format", "schema"} <= value.keys():
            default = value["format"] if value["format"] in ("parquet", "jsonl") else "csv"
            output += ":" + (Path(path).name if frames.is_table(Path(path)) and not Path(path).is_dir() else default)
        return self.cluster.servers.download(f"{PREFIX}/runs/{self.id}/files/{quote(output, safe='')}", Path(path), STREAM_IDLE_TIMEOUT)

    def frame(self, output: str) -> pandas.DataFrame:
        """Return a table output, such as `"predict.table"` or `"split.test"`, as a data frame.

        Raises:
            NoTable: pandas cannot read the output as a table.
        """
        return frames.read(self.save(output, frames.temp_directory()))

    def cancel(self) -> Run:
        """Cancel the run and return it."""
        self._update(self.cluster.call("POST", f"/runs/{self.id}/cancel")["run"])
        return self

    def approvals(self) -> list[Approval]:
        """Return the pending approvals of the run and its child runs."""
        return pending(self.cluster, self.id)

    def approve(self, step: str = "", comment: str = "") -> Run:
        """Approve a pending approval of the run or of a child run, and return the run.

        Args:
            step: The `approve` step, if several are pending.
            comment: The reason for the decision.

        Raises:
            Denied: The user lacks the role, or may not approve their own run.
        """
        decide(self.cluster, self.id, "approve", step, comment)
        return self.refresh()

    def reject(self, step: str = "", comment: str = "") -> Run:
        """Reject a pending approval, which fails its step, and return the run. The arguments are those of `approve`."""
        decide(self.cluster, self.id, "reject", step, comment)
        return self.refresh()

    def remove(self) -> None:
        """Delete a finished run with its child runs, logs, checkpoints, metrics and files. This cannot be undone."""
        self.cluster.call("DELETE", f"/runs/{self.id}")

    def retry(
        self,
        step: str = "",
        without: Sequence[int | str] = (),
        *,
        inputs: Mapping[str, Any] | None = None,
        settings: Mapping[str, Any] | None = None,
    ) -> Run:
        """Resume a failed or canceled run. Steps that succeeded keep their results.

        A training job or a script starts over, with a warning, if a change affects its earlier steps; `fork` keeps them.

        Args:
            step: A step to run again even if it succeeded, along with the steps that depend on it.
            without: The segments to remove from a stream, and hence from its model, by number, file name or glob. The
                run may be active.
            inputs: New values of inputs, as in `Cluster.submit`. The steps that use a changed one run again. A name such
                as `"clicks@latest"` is resolved again; without it, the run keeps its version.
            settings: Overrides of step settings, such as `{"train.non_finite": "skip"}`.

        Returns:
            The run.
        """
        request: dict[str, Any] = {"step": step, "settings": submission.settings(settings or {})}
        if inputs or settings:
            run = self.cluster.call("GET", f"/runs/{self.id}")["run"]
            file_inputs, request["settings"] = submission.split_file_inputs(self.cluster, run["spec"], request["settings"])
            if inputs or file_inputs:
                request |= submission.changed_inputs(self.cluster, run, {**(inputs or {}), **file_inputs})
        if without:
            segments = self.segments(step)
            names = [without] if isinstance(without, str) else without
            request["without"] = [number for name in names for number in _find_segments(segments, str(name))]
            if self.refresh().state not in TERMINAL_STATES:  # Cancel last, so that a mistyped name does not stop the run.
                self.cancel()
        response = self.cluster.call("POST", f"/runs/{self.id}/retry", request)
        for warning in response.get("warnings", []):
            warnings.warn(warning, stacklevel=2)
        self._update(response["run"])
        return self

    def fork(
        self,
        at: int | None = None,
        *,
        step: str = "",
        code: str | os.PathLike[str] | Workflow | None = None,
        arguments: Sequence[str] = (),
        accept_changes: bool = False,
        skip_steps: Sequence[int | range] = (),
        skip_records: Sequence[int] = (),
        scale_learning_rate: float = 1,
        settings: Mapping[str, Any] | None = None,
        inputs: Mapping[str, Any] | None = None,
        publish: bool = False,
    ) -> Run:
        """Start a new run that keeps the training steps of this one up to `at`, and continues with changes.

        Args:
            at: The last training step to keep. Steps count from 1. For a reproducible script, the default is its last step.
            step: The workflow step to fork, if the run trains several models.
            code: New code for a reproducible script: the directory of the submitted file, or the `@weir.workflow` function.
            arguments: New arguments for a reproducible script. They replace all earlier ones.
            accept_changes: Continue from the checkpoint even though the new code or arguments train differently.
            skip_steps: Training steps whose records are left out, such as `[103, range(200, 211)]`.
            skip_records: Records to leave out, by their number in the training set.
            scale_learning_rate: For a reproducible command, the factor of all learning rates after `at`.
            settings: Overrides of step settings, such as `{"train.optimizer.learning_rate": 0.001}`.
            inputs: New values of inputs other than files.
            publish: Also run the export, deploy and alias steps.

        Returns:
            The new run.

        Raises:
            Refused: A change would alter the steps up to `at`.
        """
        ranges = [part for steps in skip_steps for part in _step_ranges(steps)]
        fork = {"run": self.id, "step": step, "skip_steps": ranges, "skip_records": list(skip_records), "publish": publish}
        fork |= {"at_end": True} if at is None else {"at": at}
        if isinstance(arguments, str):
            raise TypeError("arguments: expected a list, such as ['--epochs', '5'], got a string")
        if arguments:
            fork["arguments"] = list(map(str, arguments))
        if accept_changes:
            fork["accept_changes"] = True
        if scale_learning_rate <= 0:
            raise ValueError("scale_learning_rate: it must be above 0; to leave out updates, use skip_steps")
        if scale_learning_rate != 1:
            fork["scale_learning_rate"] = scale_learning_rate
        request: dict[str, Any] = {"fork": fork, "settings": submission.settings(settings or {})}
        if code is not None:
            request["code"] = submission.changed_code(self.cluster, self.cluster.call("GET", f"/runs/{self.id}")["run"], code)
        if inputs:
            request |= submission.changed_inputs(self.cluster, self.cluster.call("GET", f"/runs/{self.id}")["run"], inputs)
        response = self.cluster.call("POST", "/runs", request)
        for warning in response.get("warnings", []):
            warnings.warn(warning, stacklevel=2)
        return Run(self.cluster, response["run"])

    def loop_items(self, step: str = "", *, failed: bool = False) -> list[dict[str, Any]]:
        """Return the items of a loop in order, or only those that failed.

        Each has its `index`, its value as `each`, its `state`, the `number` of its child run, the `outputs` that later
        steps read, and the `reason` why it failed.
        """
        found: list[dict[str, Any]] = []
        start = 0
        while True:
            page = self.cluster.call("GET", f"/runs/{self.id}/items", step=step, failed=failed, start=start)
            found += [{"index": 0, "outputs": {}, **item, "each": json.loads(item["each"])} for item in page.get("items", [])]
            if not (start := page.get("next", 0)):
                return found

    def profile(self, step: str = "", *, trace: bool = False) -> dict[str, Any]:
        """Return what slows a training job as `verdict`, and the seconds that each of its `processes` spent in each phase.

        Args:
            step: The training step, if the run has several.
            trace: Also return `trace`: some training steps of all processes, as JSON text in the Chrome trace format.
        """
        return dict(self.cluster.call("GET", f"/runs/{self.id}/profile", step=step, trace=str(trace).lower()))

    def records(self, at: int | None = None, step: str = "", *, quiet: bool = False) -> dict[str, Any]:
        """Replay a training job to one of its steps, and rank that step's `records` by loss and its `tensors` by gradient norm.

        The result is that of `weir run records -o json`. Its `verdict` names the records that stand out.

        Args:
            at: The training step, counted from 1. Defaults to the step at which the job failed.
            step: The workflow step, if the run trains several models.
            quiet: Whether to suppress the progress output.

        Raises:
            RunFailed: The replay failed.
            ValueError: `at` is less than 1, or is missing although the job has not failed at a known step.
        """
        if at is None:
            at = inspection.failed_at(self.refresh(), step)
            step = self.content["failure"]["step"] if at else step
        if at < 1:
            raise ValueError(f"run {self.number}: specify the training step to examine with 'at', counted from 1")
        return inspection.inspect(self, at, step, quiet=quiet)

    def diverge(self, other: Run, step: str = "", *, quiet: bool = False) -> dict[str, Any]:
        """Replay the training jobs of two runs to find where they part, as `weir run compare --diverge` does.

        The result has `step`, the first training step whose update differs, and its `tensors`; `metric_step`, the first step
        with another loss or gradient norm; and the `differences` in settings, data and platform. A step is None if there is none.

        Args:
            other: The second run.
            step: The workflow step, if the runs train several models.
            quiet: Whether to suppress the progress output.

        Raises:
            RunFailed: A replay failed.
        """
        return inspection.diverge([self.refresh(), other.refresh()], step, quiet=quiet)

    def segments(self, step: str = "") -> list[dict[str, Any]]:
        """Return the files that a streaming training job reads, in order. A broken file has a `problem`."""
        found: list[dict[str, Any]] = []
        while True:
            stream = self.cluster.call("GET", f"/runs/{self.id}/segments", step=step, after=len(found))["stream"]
            found += [{**s, "removed": s["number"] in stream.get("removed", [])} for s in stream.get("segments", [])]
            if len(found) >= stream.get("count", 0):
                return found

    def end(self, step: str = "") -> Run:
        """End a stream, and return the run. The job trains on the files that exist now, and then succeeds."""
        self.cluster.call("POST", f"/runs/{self.id}/end", {"step": step})
        return self

    def label(self, note: str | None = None, **tags: str) -> Run:
        """Set the run's note and tags.

        Args:
            note: The new note. By default the note is unchanged.
            **tags: The tags to set. An empty value removes the tag.

        Returns:
            The run.
        """
        request: dict[str, Any] = {"tags": tags} if note is None else {"tags": tags, "note": note}
        self.cluster.call("POST", f"/runs/{self.id}/labels", request)
        return self.refresh()

    def __repr__(self) -> str:
        mark = " (not exact)" if self.not_exact else ""
        return f"<run {self.number} of {self.workflow}: {self.state}{mark}>"

    def _repr_html_(self) -> str:
        failure = self._failure_message() if self.state == "failed" else ""
        return display.run(f"run {self.number} of {self.workflow}", self.state, self.content["steps"], failure, self.not_exact)


def fetch(cluster: API, name: str | int) -> Run:
    """Look up a run by its number or ID."""
    return Run(cluster, cluster.call("GET", f"/runs/{quote(str(name), safe='')}")["run"])


def _step_ranges(steps: int | range) -> list[dict[str, int]]:
    """Convert a training step, or a range of them, for the API."""
    if not isinstance(steps, range):
        return [{"first": int(steps)}]
    return [{"first": steps[0], "last": steps[-1]}] if steps and steps.step == 1 else [{"first": step} for step in steps]


def _find_segments(segments: Sequence[Mapping[str, Any]], name: str) -> list[int]:
    """Return the numbers of the segments with a number, or whose paths end in a name or glob, as `--without` does."""

    def matches(path: str) -> bool:
        patterns = name.split("/")
        end = (path.partition("?")[0] if "://" in path else path).split("/")[-len(patterns) :]
        return name in (path, "/".join(end)) or (len(end) == len(patterns) and all(map(fnmatchcase, end, patterns)))

    found = [s for s in segments if name == str(s["number"]) or matches(s["name"])]
    if not found:
        raise ValueError(f"without {name}: no such segment; see run.segments()")
    if len({s["name"] for s in found}) > 1 and not set(name) & set("*?["):
        raise ValueError(f"without {name}: several files have this name; add the directory, or use the number")
    return [s["number"] for s in found]


def _is_blob_reference(value: Any) -> bool:
    """Report whether a value, or a part of it, is a reference to a value in the blob store."""
    if isinstance(value, dict):
        return value.keys() == {"$object", "bytes"} or any(map(_is_blob_reference, value.values()))
    return isinstance(value, list) and any(map(_is_blob_reference, value))


class Runs(frames.Rows):
    """A list of run summaries.

    `frame()` returns a data frame with parameters and metrics as columns. Notebooks display only the parameters that
    differ between the runs.
    """

    def __init__(self, cluster: API, summaries: list[dict[str, Any]]) -> None:
        super().__init__(
            {name: s[name] for name in ("number", "workflow", "state", "started_at", "ended_at", "note")}
            | ({"not_exact": s["not_exact"]} if s.get("not_exact") else {})
            | {f"{group}.{name}": value for group in GROUPS for name, value in s[group].items()}
            for s in summaries
        )
        self._cluster = cluster

    def columns(self) -> list[str]:
        """Return the column names: the run's own fields, then tags, metrics and parameters."""
        return sorted(super().columns(), key=lambda name: ("", *GROUPS).index(name.partition(".")[0] if "." in name else ""))

    def _display_columns(self) -> list[str]:
        def differs(name: str) -> bool:
            return len({repr(row[name]) for row in self if name in row}) > 1

        return [name for name in self.columns() if not name.startswith("params.") or differs(name)]

    def tensorboard(self, folder: str | Path = "logs") -> Runs:
        """Write the metrics of all listed runs to the directory `folder` as TensorBoard event files."""
        for run in self:
            tensorboard.write(self._cluster, str(run["number"]), folder)
        return self

    def open(self, place: int = 0) -> Run:
        """Fetch the full run at index `place`."""
        return fetch(self._cluster, self[place]["number"])


class _ProgressPrinter:
    """Prints a run's progress: as one updating line in a terminal or notebook, and otherwise as a line per change."""

    def __init__(self, stream: TextIO | None) -> None:
        self._stream = stream
        self._in_notebook = stream is not None and "ipykernel" in sys.modules
        # A replacement for sys.stdout may lack isatty.
        self._updates_in_place = self._in_notebook or getattr(stream, "isatty", bool)()
        self._last = ""
        self._display: Any = None  # the notebook display handle, which is updated in place

    def update(self, run: Run, progress: list[dict[str, Any]]) -> None:
        running = [step["name"] for step in run.content["steps"] if step["state"] == "running"]
        if not running:  # between steps
            return
        parts = [f"run {run.number}: {', '.join(running)}"]
        parts += [
            step["reason"] for step in run.content["steps"] if step["state"] == "running" and step.get("needs_approval") and step["reason"]
        ]
        if self._updates_in_place:
            for step in progress:
                if speed := step.get("steps_per_second"):
                    parts.append(f"step {step['version']}/{step['total_versions'] or '?'}, {_format_number(speed)} steps/s")
                elif step["total_versions"]:
                    parts.append(f"step {step['version']}/{step['total_versions']}, loss {_format_number(step['loss'])}")
        lost = [event["message"] for event in run.content["events"] if event["kind"] == "task_lost" and event["step"] in running]
        if lost:
            parts.append(f"tasks lost: {len(lost)} (latest: {lost[-1]})")
        self._print(" · ".join(parts))

    def finish(self, run: Run) -> None:
        self._print(f"run {run.number}: {run.state}")
        if self._stream and self._updates_in_place and not self._in_notebook:
            print(file=self._stream)
        for step in run.content["steps"] if self._stream else ():
            notes = step["outputs"].get("notes")
            notes = notes if isinstance(notes, list) else []  # A command may have an unrelated output named "notes".
            for note in (*step.get("notes", ()), *notes):
                print(f"note: {step['name']}: {note}", file=self._stream)
        if self._stream and run.not_exact:
            print(f"warning: run {run.number} is not exact: {run.not_exact}", file=self._stream)

    def _print(self, text: str) -> None:
        if self._stream is None or text == self._last:
            return
        if self._in_notebook:
            self._update_display({"text/plain": text})
        elif self._updates_in_place:
            print("\r" + text.ljust(len(self._last)), end="", file=self._stream, flush=True)
        else:
            print(text, file=self._stream, flush=True)
        self._last = text

    def _update_display(self, content: dict[str, str]) -> None:
        if self._display is None:
            from IPython.display import display

            self._display = display(content, raw=True, display_id=True)
        else:
            self._display.update(content, raw=True)


def _format_number(value: float | str) -> str:
    return f"{value:.4g}" if isinstance(value, (int, float)) else value  # JSON encodes NaN as a string.
