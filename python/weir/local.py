"""Run a workflow locally, for tests.

`@weir.operator` functions run in this process, so a debugger can step into them. Built-in operators run on a private
cluster that starts on first use; consecutive steps are submitted to it together.
"""

from __future__ import annotations

import contextlib
import itertools
import math
import re
import warnings
from collections.abc import Iterable, Iterator, Mapping
from fractions import Fraction
from pathlib import Path
from typing import TYPE_CHECKING, Any

from weir import frames, logical
from weir._client import transfer
from weir._shared import arrays
from weir._shared import values as json_values
from weir._workflow import graph
from weir._workflow.graph import Expression, Reference, Scope, Step
from weir._workflow.spec import Spec
from weir._workflow.writer import Writer, step_of
from weir.errors import NoOutput
from weir.kinds import ANY, Kind

if TYPE_CHECKING:
    from weir.run import Run


class Results(Mapping[str, Any]):
    """The outputs of a local run: step outputs such as `results["score.mean"]`, and workflow outputs by name."""

    def __init__(self, name: str, values: Mapping[str, Any]) -> None:
        self._name, self._values = name, values

    def __getitem__(self, output: str) -> Any:
        if output not in self._values:
            raise NoOutput(f"the workflow {self._name}", output, self._values)
        value = self._values[output]
        return value.get() if isinstance(value, _RemoteOutput) else value

    def __iter__(self) -> Iterator[str]:
        return iter(self._values)

    def __len__(self) -> int:
        return len(self._values)

    def __repr__(self) -> str:
        return f"<results of {self._name}: {', '.join(self)}>"


def run(name: str, seed: Any, flow: graph.Graph, outputs: Mapping[str, Any], inputs: Mapping[str, Any], directory: Path | None) -> Results:
    """Run a traced workflow, and resolve the references in `outputs`."""
    # A data frame is passed as a file, as in a submission.
    inputs = {key: transfer.literal(frames.as_file(value) if frames.is_frame(value) else value) for key, value in inputs.items()}
    local_run = _LocalRun(name, seed, flow, inputs, directory)
    local_run.all_references = [(step, reference) for step in flow.root.walk() for reference in local_run.references(step)]
    local_run.all_references += [(None, reference) for reference in flow.references(outputs)]
    for step in flow.root.steps:
        local_run.schedule(step)
    local_run.flush()
    values = {f"{step.name}.{key}": value for step, produced in local_run.outputs.items() for key, value in (produced or {}).items()}
    for output, value in outputs.items():
        with contextlib.suppress(Skipped):
            values[output] = local_run.resolve(value)
    return Results(name, values)


class Skipped(Exception):
    """A required value comes from a skipped step."""


class _RemoteOutput:
    """An output of a step that ran on the cluster. It is downloaded on access."""

    def __init__(self, run: Run, name: str) -> None:
        self._run, self._name = run, name

    def get(self, kind: Kind = ANY) -> Any:
        """Return the value: a table as a data frame, and any other file as a path."""
        value = self._run[self._name]
        if isinstance(value, list) and any(map(_is_file, value)):
            return [_RemoteOutput(self._run, f"{self._name}[{index}]")._open(kind) if item else None for index, item in enumerate(value)]
        return self._open(kind) if _is_file(value) else value

    def _open(self, kind: Kind) -> Any:
        path = self._run.save(self._name, frames.temp_directory())
        if kind.name == "array":
            return arrays.read(str(path))
        return frames.read(path) if kind.name == "table" or (kind == ANY and frames.is_table(path)) else path


def _column(rows: list[dict[str, Any] | None], name: str) -> list[Any]:
    """Return one output of a step for all iterations of a loop."""
    return [row[name] if row is not None and name in row else None for row in rows]


class _SkippedOutputs(dict[str, Any]):
    """The outputs of a step that ran in no loop iteration. Each is a list with None, or a nested loop's list, per iteration."""

    def __init__(self, rows: list[dict[str, Any] | None]) -> None:
        super().__init__()
        self._rows = rows

    def __contains__(self, name: object) -> bool:
        return True

    def __missing__(self, name: str) -> list[Any]:
        return _column(self._rows, name)


def _is_file(value: Any) -> bool:
    return isinstance(value, Mapping) and "$file" in value


class _LocalRun:
    """The execution state of a local run."""

    def __init__(self, name: str, seed: Any, flow: graph.Graph, inputs: Mapping[str, Any], directory: Path | None) -> None:
        self.flow, self.directory = flow, directory
        self._name, self._seed, self._inputs = name, seed, inputs
        # Each step's outputs by name, or None if it was skipped. Steps that ran on the cluster have _RemoteOutput
        # values.
        self.outputs: dict[Step, dict[str, Any] | None] = {}
        # The cluster steps that were submitted, which later steps may depend on, and those that are queued.
        self._submitted: list[Step] = []
        self._queued: list[Step] = []
        self._loop_variables: dict[str, Any] = {}  # the variables of all enclosing loops, by reference name
        # Every reference in the workflow, with the step that contains it. A run exposes a loop's results only through
        # workflow outputs, so these determine which outputs a submission declares.
        self.all_references: list[tuple[Step | None, Reference]] = []

    def schedule(self, step: Step) -> None:
        """Run a step, or queue it for the next submission to the cluster."""
        if step.inner is not None and "each" not in step.options:  # a nested workflow
            self._schedule_nested(step, step.inner)
        elif not _is_local(step):
            self._queued.append(step)
        else:
            if any(container_of(needed, self._queued) for needed in self._dependencies(step)):
                self.flush()
            self.outputs[step] = self._run(step)
            if self.outputs[step] is None and step.inner:
                self.outputs |= dict.fromkeys(step.inner.walk())

    def _schedule_nested(self, step: Step, inner: Scope) -> None:
        """Schedule the steps of a nested workflow, or skip them all if its condition does not hold."""
        if any(reference.step and container_of(reference.step, self._queued) for reference in self.references(step)):
            self.flush()
        try:
            holds = self._condition_holds(step)
        except Skipped:
            holds = False
        if not holds:
            self.outputs |= dict.fromkeys(inner.walk())
            return
        for part in inner.steps:
            self.schedule(part)

    def _run(self, step: Step) -> dict[str, Any] | None:
        try:
            if not self._condition_holds(step):
                return None
            if "python" in step.options:
                warnings.warn(f"step {step.name}: a local run ignores 'python'; submit the workflow to use that environment", stacklevel=1)
            return self._call(step) if step.inner is None else self._loop(step, step.inner)
        except Skipped:
            return None

    def _dependencies(self, step: Step) -> Iterator[Step]:
        """Yield the steps that a step or its nested steps depend on."""
        yield from (reference.step for reference in self.references(step) if reference.step)
        yield from filter(None, map(step_of, step.options.get("after") or ()))
        for inner in step.inner.steps if step.inner else ():
            yield from self._dependencies(inner)

    def references(self, step: Step) -> Iterator[Reference]:
        return self.flow.references([step.settings, step.arguments, list(step.options.values())])

    def _condition_holds(self, step: Step) -> bool:
        """Evaluate a step's condition."""
        when = step.options.get("when", True)
        if isinstance(when, str):
            return when == "always"  # A local run stops at the first failure, so "failed" never holds.
        return bool(when.value(self.resolve) if isinstance(when, Expression) else when)

    def resolve(self, value: Any, kind: Kind = ANY) -> Any:
        """Return a value with its references resolved."""
        if isinstance(value, Reference):
            found = self._find(value)
            return found.get(value.kind if kind == ANY else kind) if isinstance(found, _RemoteOutput) else found
        if isinstance(value, str):
            parts = self.flow.split(value)
            return "".join(transfer.format_value(self.resolve(part)) if isinstance(part, Reference) else part for part in parts)
        if isinstance(value, (list, tuple)):
            return [self.resolve(item) for item in value]
        return {name: self.resolve(item) for name, item in value.items()} if isinstance(value, Mapping) else value

    def _find(self, reference: Reference) -> Any:
        if reference.step is None:
            namespace, *names = reference.names
            if namespace == "inputs":
                return self._inputs[names[0]]
            if namespace == "each":
                return self._loop_variables[".".join(reference.names)]
            if namespace == "run" and names[0] != "number":
                return logical.value_of(names[0])
            return 0 if namespace == "run" else ""  # A local run has no number and no failure details.
        produced, name = self.outputs[reference.step], ".".join(reference.names)
        if produced is None:
            raise Skipped
        if name not in produced:
            raise NoOutput(f"the step {reference.step.name}", name, produced)
        return produced[name]

    def _call(self, step: Step) -> dict[str, Any]:
        """Call a function as a command step would, with copied arguments and outputs converted as for the next step."""
        assert step.function is not None
        arguments = {name: self._argument(step.function.arguments[name], value) for name, value in step.arguments.items()}
        produced = step.function.invoke(arguments)
        kinds = step.function.outputs or {}
        return {name: transfer.as_output(kinds.get(name, ANY), name, value) for name, value in produced.items()}

    def _argument(self, kind: Kind, value: Any) -> Any:
        return transfer.as_argument(kind, self.resolve(value if kind.is_file else json_values.encode(value), kind))

    def _loop(self, step: Step, inner: Scope) -> dict[str, Any]:
        """Run a loop of functions sequentially, and collect their outputs in lists."""
        each = self.resolve(transfer.literal(step.options["each"]))
        iterations = _iterations(each)
        if not iterations and "best" in step.options:
            raise Skipped
        parts, outer = list(inner.walk()), self._loop_variables
        produced: list[dict[Step, dict[str, Any] | None]] = []
        tolerated = _tolerated(self.resolve(step.options.get("max_failures", 0)), len(iterations))
        errors: dict[int, str] = {}
        for position, iteration in enumerate(iterations):
            named = {f"each.{name}": value for name, value in iteration.items()} if isinstance(iteration, Mapping) else {}
            self._loop_variables = outer | named | ({} if isinstance(each, Mapping) else {"each": iteration})
            try:
                for part in inner.steps:
                    self.schedule(part)
            except Exception as error:
                if len(errors) >= tolerated:
                    raise
                errors[position] = f"{type(error).__name__}: {error}"
                self.outputs |= dict.fromkeys(parts)
            produced.append({part: self.outputs.get(part) for part in parts})
        self._loop_variables = outer
        for part in parts:
            rows = [values[part] for values in produced]
            names = dict.fromkeys(name for row in rows for name in row or ())
            self.outputs[part] = {name: _column(rows, name) for name in names} or _SkippedOutputs(rows)
        flat = [
            {f"{part.name}.{name}": value for part in inner.steps for name, value in (values[part] or {}).items()} for values in produced
        ]
        lists = {name: [values.get(name) for values in flat] for name in dict.fromkeys(itertools.chain(*flat))}
        if "max_failures" in step.options:
            lists |= _failure_outputs(errors, iterations)
        if "best" in step.options:
            direction, score = step.options["best"].split()
            if score.endswith(")"):
                raise ValueError(f"{step.name}: a local run has no curves; submit the workflow to a cluster, or remove curve=True")
            candidates = [index for index, values in enumerate(flat) if _is_finite(values.get(score))]
            if not candidates:
                raise ValueError(f"{step.name}: no iteration has a number as its {score}; it is NaN or missing in all of them")
            best = (max if direction == "highest" else min)(candidates, key=lambda index: flat[index][score])
            value = iterations[best]
            lists |= {f"best.{name}": found for name, found in flat[best].items()} | {"best.each": value}
            lists |= {f"best.each.{name}": found for name, found in value.items()} if isinstance(value, Mapping) else {}
        return lists

    def flush(self) -> None:
        """Submit the queued steps. Earlier steps that they depend on are included and come from the step cache."""
        needed = list(self._queued)
        for step in needed:  # The list grows during iteration.
            for other in self._dependencies(step):
                if (container := container_of(other, self._submitted)) and container not in needed:
                    needed.append(container)
        steps = [step for step in [*self._submitted, *self._queued] if step in needed and not self._depends_on_skipped(step)]
        self.outputs |= dict.fromkeys(self._queued)
        self._submitted += self._queued
        self._queued = []
        if steps:
            self._submit(steps)

    def _depends_on_skipped(self, step: Step) -> bool:
        """Report whether a step depends on a skipped step."""
        return any(other in self.outputs and self.outputs[other] is None for other in self._dependencies(step))

    def _submit(self, steps: list[Step]) -> None:
        from weir import devcluster

        writer = _SubsetWriter(self, steps)
        run = devcluster.cluster().submit(writer.spec(self._name, self._seed), writer.inputs).wait(quiet=True)
        states = {step["name"]: step["state"] for step in run.content["steps"]}
        for step in steps:
            produced = {name.removeprefix(f"{step.name}."): _RemoteOutput(run, name) for name in run if name.startswith(f"{step.name}.")}
            for part in [step, *(step.inner.walk() if step.inner else ())]:
                self.outputs[part] = dict(produced) if states[step.name] == "succeeded" else None
        for name, reference in writer.outputs.items():
            if reference.step and (found := self.outputs[reference.step]) is not None and name in run:
                found[".".join(reference.names)] = _RemoteOutput(run, name)


class _SubsetWriter(Writer):
    """Serializes a subset of steps as a workflow whose inputs are the outputs of local functions."""

    def __init__(self, local_run: _LocalRun, steps: list[Step]) -> None:
        super().__init__(local_run.flow, local_run.directory)
        self._local_run, self._steps = local_run, steps
        self.inputs: dict[str, Any] = {}
        self._models: dict[str, str] = {}  # input names by pass-through step; operators accept models only as step outputs
        self.outputs = {f"loop{index}": entry[1] for index, entry in enumerate(local_run.all_references) if self._leaves_loop(*entry)}

    def _leaves_loop(self, step: Step | None, reference: Reference) -> bool:
        """Report whether a reference to a loop's output comes from outside that loop."""
        loop = container_of(reference.step, self._steps) if reference.step else None
        return loop is not None and loop.inner is not None and (step is None or container_of(step, [loop]) is None)

    def name(self, reference: Reference, scope: Scope) -> str:
        step = reference.step
        if step is None and reference.names[0] == "each":
            return ".".join(reference.names)
        if step and container_of(step, self._steps):
            return ".".join(["steps", *self._path(step, scope), *reference.names])
        name = "_".join([*([step.name] if step else []), *reference.names])
        if name not in self.inputs:
            value = self._local_run.resolve(reference)
            value = Path(transfer.format_value(value)) if arrays.is_array(value) else value
            self.inputs[name] = frames.write(value, str(frames.temp_directory() / "table")) if frames.is_frame(value) else value
        if reference.kind.name == "model" and isinstance(self.inputs[name], Path):
            self._models[f"{name}_from_here"] = name
            return f"steps.{name}_from_here.model"
        return f"inputs.{name}"

    def embedded(self, reference: Reference, scope: Scope) -> str:
        """Inline function outputs that would change if passed as inputs, because floats are reparsed."""
        if reference.step and not container_of(reference.step, self._steps) and not reference.kind.is_file and not reference.kind.items:
            value = self._local_run.resolve(reference)
            if value is None or isinstance(value, (float, list, dict)):
                return transfer.format_value(value).replace("${", "$${")
        return super().embedded(reference, scope)

    def _path(self, step: Step, origin: Scope) -> list[str]:
        """Return the parts of a step's qualified name, without nested workflows, whose steps are flattened here."""
        visible, names, scope = origin.enclosing(), [step.name], step.scope
        while scope.owner and scope not in visible:
            if container_of(scope.owner, self._steps):
                names.insert(0, scope.owner.name)
            scope = scope.owner.scope
        return names

    def after(self, other: Any, scope: Scope) -> str:
        step = step_of(other)
        if step is None:
            return super().after(other, scope)
        return self._path(step, scope)[0] if container_of(step, self._steps) else ""

    def spec(self, workflow: str, seed: Any) -> Spec:
        self.steps(self._steps)
        for step, name in self._models.items():
            file = f"model{self.inputs[name].suffix}"
            self.line(f"  {step}:")
            self.line("    operator: command")
            self.line(f'    with: {{command: [cp, -r, "${{inputs.{name}}}", {file}], files: {{model: {file}}}, code: none}}')
        head = ["apiVersion: weir/v1", "kind: Workflow", f"name: {workflow}", f"seed: {seed}"]
        if self.inputs:
            head += ["inputs:", *(f"  {name}: {{type: {_type(value)}}}" for name, value in self.inputs.items())]
        head.append("steps:")
        outputs = ["outputs:", *(f"  {name}: ${{{self.name(reference, Scope())}}}" for name, reference in self.outputs.items())]
        text = "\n".join([*head, *self.lines, *(outputs if self.outputs else ())]) + "\n"
        return Spec(f"{workflow}.yaml", text, self.directory, self.files, [None] * len(head) + self.locations)


def _type(value: Any) -> str:
    """Return the workflow input type for a value."""
    kinds = {Path: "file", bool: "boolean", int: "integer", float: "number", list: "list"}
    return next((name for kind, name in kinds.items() if isinstance(value, kind)), "string")


def _is_local(step: Step) -> bool:
    """Report whether a step runs in this process: it is a function, or a loop that contains only functions."""
    if step.inner is None:
        return step.function is not None
    return not step.options.get("search") and all(map(_is_local, step.inner.steps))


def container_of(step: Step, candidates: Iterable[Step]) -> Step | None:
    """Return the step in `among` that is or contains `step`."""
    owners = [scope.owner for scope in step.scope.enclosing()]
    return next((container for container in candidates if container is step or container in owners), None)


def _tolerated(max_failures: int | str, total: int) -> int:
    """Return how many of a loop's items may fail. A share is rounded down."""
    text = str(max_failures)
    return int(Fraction(text[:-1]) * total / 100) if text.endswith("%") else int(text)


def _failure_outputs(errors: dict[int, str], iterations: list[Any]) -> dict[str, Any]:
    """Return the outputs that describe a loop's failed items, given their errors by position."""
    fields = {"count": len(errors), "indexes": list(errors), "each": [iterations[i] for i in errors], "reasons": list(errors.values())}
    return {f"failures.{name}": value for name, value in fields.items()}


def _is_finite(value: Any) -> bool:
    return isinstance(value, (int, float)) and math.isfinite(value)


def _iterations(each: Any) -> list[Any]:
    """Return a loop's values in the cluster's order: all combinations, with the last name varying fastest."""
    if isinstance(each, str):
        found = re.fullmatch(r"(-?\d+)\.\.(-?\d+)", each)
        if not found:
            raise ValueError(f"each: cannot iterate over {each!r}")
        return list(range(int(found[1]), int(found[2]) + 1))
    if isinstance(each, Mapping):
        return [dict(zip(each, values, strict=True)) for values in itertools.product(*map(_iterations, each.values()))]
    return list(each)
