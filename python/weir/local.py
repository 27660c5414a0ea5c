"""Run a workflow locally, for tests.

`@weir.operator` functions run in this process, so a debugger can step into them. Built-in operators run on a private
cluster that starts on first use; consecutive steps are submitted to it together.
"""

from __future__ import annotations

import inspect
import itertools
import re
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from weir import frames, graph, source, transfer
from weir.errors import NoOutput
from weir.graph import Scope, Step
from weir.kinds import ANY, Kind
from weir.reference import Expression, Reference
from weir.spec import Spec
from weir.writer import Writer, step_of

if TYPE_CHECKING:
    from weir.run import Run
    from weir.workflows import Workflow


class Results(Mapping[str, Any]):
    """The outputs of a local run: step outputs such as `results["score.mean"]`, and workflow outputs by name."""

    def __init__(self, name: str, values: Mapping[str, Any]) -> None:
        self._name, self._values = name, values

    def __getitem__(self, output: str) -> Any:
        if output not in self._values:
            raise NoOutput(f"the workflow {self._name}", output, self._values)
        value = self._values[output]
        return value.get() if isinstance(value, _Far) else value

    def __iter__(self) -> Iterator[str]:
        return iter(self._values)

    def __len__(self) -> int:
        return len(self._values)

    def __repr__(self) -> str:
        return f"<results of {self._name}: {', '.join(self)}>"


def run(workflow: Workflow, arguments: Mapping[str, Any]) -> Results:
    """Run a workflow with these inputs."""
    source.check_not_imported()
    flow, outputs = workflow.draw()
    file = source.file_of(inspect.getmodule(workflow.function))
    folder = file.parent if file else None
    inputs = {}
    for name, (kind, default) in workflow.inputs.items():
        if name not in arguments and default is None:
            raise TypeError(f"{workflow.name}: missing required input {name}")
        inputs[name] = arguments.get(name, (folder or Path()) / default if kind.is_file and default else default)
        if frames.is_frame(inputs[name]):  # Use a file, as a submission does.
            inputs[name] = frames.as_file(inputs[name])
        inputs[name] = transfer.literal(inputs[name])
    here = _Here(flow, workflow, inputs, folder)
    here.asked = [(step, reference) for step in _all(flow.root) for reference in here.references(step)]
    here.asked += [(None, reference) for reference in flow.references(outputs)]
    for step in flow.root.steps:
        here.take(step)
    here.send()
    values = {f"{step.name}.{name}": value for step, made in here.made.items() for name, value in (made or {}).items()}
    for name, value in outputs.items():
        try:
            values[name] = here.resolve(value)
        except Skipped:
            continue
    return Results(workflow.name, values)


class Skipped(Exception):
    """A required value comes from a skipped step."""


class _Far:
    """An output of a step that ran on the cluster. It is downloaded on access."""

    def __init__(self, run: Run, name: str) -> None:
        self._run, self._name = run, name

    def get(self, kind: Kind = ANY) -> Any:
        """Return the value: a table as a data frame, and any other file as a path."""
        value = self._run[self._name]
        if isinstance(value, list) and any(map(_is_file, value)):
            return [_Far(self._run, f"{self._name}[{place}]")._open(kind) if item else None for place, item in enumerate(value)]
        return self._open(kind) if _is_file(value) else value

    def _open(self, kind: Kind) -> Any:
        path = self._run.save(self._name, frames.folder())
        return frames.read(path) if kind.name == "table" or kind == ANY and frames.is_table(path) else path


class _Columns(dict[str, Any]):
    """The outputs of a step that was skipped in every loop iteration. Each is a list with one None per iteration."""

    def __init__(self, turns: int) -> None:
        super().__init__()
        self._turns = turns

    def __contains__(self, name: object) -> bool:
        return True

    def __missing__(self, name: str) -> list[None]:
        return [None] * self._turns


def _is_file(value: Any) -> bool:
    return isinstance(value, Mapping) and "$file" in value


class _Here:
    """The execution state of a local run."""

    def __init__(self, flow: graph.Graph, workflow: Workflow, inputs: Mapping[str, Any], folder: Path | None) -> None:
        self.flow, self.folder = flow, folder
        self._workflow, self._inputs = workflow, inputs
        # Each step's outputs by name, or None if it was skipped. Steps that ran on the cluster have _RemoteOutput
        # values.
        self.made: dict[Step, dict[str, Any] | None] = {}
        # The cluster steps that were submitted, which later steps may depend on, and those that are queued.
        self._sent: list[Step] = []
        self._waiting: list[Step] = []
        self._each: dict[str, Any] = {}  # the variables of all enclosing loops, by reference name
        # Every reference in the workflow, with the step that contains it. A run exposes a loop's results only through
        # workflow outputs, so these determine which outputs a submission declares.
        self.asked: list[tuple[Step | None, Reference]] = []

    def take(self, step: Step) -> None:
        """Run a step, or queue it for the next submission to the cluster."""
        if step.inner is not None and "each" not in step.options:  # a nested workflow
            for inner in step.inner.steps:
                self.take(inner)
        elif not _is_here(step):
            self._waiting.append(step)
        else:
            if any(whole_of(needed, self._waiting) for needed in self._needs(step)):
                self.send()
            self.made[step] = self._run(step)
            if self.made[step] is None and step.inner:
                self.made |= dict.fromkeys(_all(step.inner))

    def _run(self, step: Step) -> dict[str, Any] | None:
        try:
            if not self._holds(step):
                return None
            return self._call(step) if step.inner is None else self._loop(step, step.inner)
        except Skipped:
            return None

    def _needs(self, step: Step) -> Iterator[Step]:
        """Yield the steps that a step or its nested steps depend on."""
        yield from (reference.step for reference in self.references(step) if reference.step)
        yield from filter(None, map(step_of, step.options.get("after") or ()))
        for inner in step.inner.steps if step.inner else ():
            yield from self._needs(inner)

    def references(self, step: Step) -> Iterator[Reference]:
        return self.flow.references([step.settings, step.arguments, list(step.options.values())])

    def _holds(self, step: Step) -> bool:
        """Evaluate a step's condition."""
        when = step.options.get("when", True)
        if isinstance(when, str):
            return when == "always"  # A local run stops at the first failure, so "failed" never holds.
        return bool(when.value(self.resolve) if isinstance(when, Expression) else when)

    def resolve(self, value: Any, kind: Kind = ANY) -> Any:
        """Return a value with its references resolved."""
        if isinstance(value, Reference):
            found = self._find(value)
            return found.get(value.kind if kind == ANY else kind) if isinstance(found, _Far) else found
        if isinstance(value, str):
            return self.flow.unmark(value, lambda reference: transfer.text(self.resolve(reference))).replace("$${", "${")
        if isinstance(value, (list, tuple)):
            return [self.resolve(item) for item in value]
        return {name: self.resolve(item) for name, item in value.items()} if isinstance(value, Mapping) else value

    def _find(self, reference: Reference) -> Any:
        if reference.step is None:
            where, *names = reference.names
            if where == "inputs":
                return self._inputs[names[0]]
            if where == "each":
                return self._each[".".join(reference.names)]
            return 0 if where == "run" else ""  # A local run has no number and no failure details.
        made, name = self.made[reference.step], ".".join(reference.names)
        if made is None:
            raise Skipped
        if name not in made:
            raise NoOutput(f"the step {reference.step.name}", name, made)
        return made[name]

    def _call(self, step: Step) -> dict[str, Any]:
        """Call a function as a command step would, with copied arguments and outputs converted as for the next step."""
        assert step.function is not None
        arguments = {name: self._argument(step.function.parameters[name], value) for name, value in step.arguments.items()}
        made = step.function.hand_on(step.function.function(**arguments))
        kinds = step.function.outputs or {}
        return {name: transfer.sent(kinds.get(name, ANY), name, value) for name, value in made.items()}

    def _argument(self, kind: Kind, value: Any) -> Any:
        return transfer.received(kind, self.resolve(value, kind))

    def _loop(self, step: Step, inner: Scope) -> dict[str, Any]:
        """Run a loop of functions sequentially, and collect their outputs in lists."""
        each = self.resolve(transfer.literal(step.options["each"]))
        turns = _turns(each)
        if not turns and "best" in step.options:
            raise Skipped
        parts, before = list(_all(inner)), self._each
        made: list[dict[Step, dict[str, Any] | None]] = []
        for turn in turns:
            named = {f"each.{name}": value for name, value in turn.items()} if isinstance(turn, Mapping) else {}
            self._each = before | named | ({} if isinstance(each, Mapping) else {"each": turn})
            for part in inner.steps:
                self.take(part)
            made.append({part: self.made.get(part) for part in parts})
        self._each = before
        for part in parts:
            rows = [values[part] for values in made]
            names = dict.fromkeys(name for row in rows for name in row or ())
            columns = {name: [row[name] if row is not None and name in row else None for row in rows] for name in names}
            self.made[part] = columns or _Columns(len(turns))
        flat = [{f"{part.name}.{name}": value for part in inner.steps for name, value in (values[part] or {}).items()} for values in made]
        lists = {name: [values.get(name) for values in flat] for name in dict.fromkeys(itertools.chain(*flat))}
        if "best" in step.options:
            which, score = step.options["best"].split()
            places = [place for place, values in enumerate(flat) if isinstance(values.get(score), (int, float))]
            best = (max if which == "highest" else min)(places, key=lambda place: flat[place][score])
            value = turns[best]
            lists |= {f"best.{name}": found for name, found in flat[best].items()} | {"best.each": value}
            lists |= {f"best.each.{name}": found for name, found in value.items()} if isinstance(value, Mapping) else {}
        return lists

    def send(self) -> None:
        """Submit the queued steps. Earlier steps that they depend on are included and come from the step cache."""
        needed = list(self._waiting)
        for step in needed:  # The list grows during iteration.
            for other in self._needs(step):
                if (whole := whole_of(other, self._sent)) and whole not in needed:
                    needed.append(whole)
        steps = [step for step in [*self._sent, *self._waiting] if step in needed and not self._lacks(step)]
        self.made |= dict.fromkeys(self._waiting)
        self._sent += self._waiting
        self._waiting = []
        if steps:
            self._submit(steps)

    def _lacks(self, step: Step) -> bool:
        """Report whether a step depends on a skipped step."""
        return any(other in self.made and self.made[other] is None for other in self._needs(step))

    def _submit(self, steps: list[Step]) -> None:
        from weir import private

        writer = _Writer(self, steps)
        run = private.cluster().submit(writer.spec(self._workflow), writer.inputs).wait(quiet=True)
        states = {step["name"]: step["state"] for step in run.content["steps"]}
        for step in steps:
            made = {name.removeprefix(f"{step.name}."): _Far(run, name) for name in run if name.startswith(f"{step.name}.")}
            for part in [step, *(_all(step.inner) if step.inner else ())]:
                self.made[part] = dict(made) if states[step.name] == "succeeded" else None
        for name, reference in writer.outputs.items():
            if reference.step and (found := self.made[reference.step]) is not None and name in run:
                found[".".join(reference.names)] = _Far(run, name)


class _Writer(Writer):
    """Serializes a subset of steps as a workflow whose inputs are the outputs of local functions."""

    def __init__(self, here: _Here, steps: list[Step]) -> None:
        super().__init__(here.flow, here.folder)
        self._here, self._steps = here, steps
        self.inputs: dict[str, Any] = {}
        self._models: dict[str, str] = {}  # input names by pass-through step; operators accept models only as step outputs
        self.outputs = {f"loop{place}": asked[1] for place, asked in enumerate(here.asked) if self._leaves_loop(*asked)}

    def _leaves_loop(self, step: Step | None, reference: Reference) -> bool:
        """Report whether a reference to a loop's output comes from outside that loop."""
        loop = whole_of(reference.step, self._steps) if reference.step else None
        return loop is not None and loop.inner is not None and (step is None or whole_of(step, [loop]) is None)

    def name(self, reference: Reference, scope: Scope) -> str:
        step = reference.step
        if step is None and reference.names[0] == "each":
            return ".".join(reference.names)
        if step and whole_of(step, self._steps):
            return ".".join(["steps", *self._path(step, scope), *reference.names])
        name = "_".join([*([step.name] if step else []), *reference.names])
        if name not in self.inputs:
            value = self._here.resolve(reference)
            self.inputs[name] = frames.write(value, str(frames.folder() / "table")) if frames.is_frame(value) else value
        if reference.kind.name == "model" and isinstance(self.inputs[name], Path):
            self._models[f"{name}_from_here"] = name
            return f"steps.{name}_from_here.model"
        return f"inputs.{name}"

    def embedded(self, reference: Reference, scope: Scope) -> str:
        """Inline function outputs that would change if passed as inputs: floats are reparsed, and lists have no input type."""
        if reference.step and not whole_of(reference.step, self._steps) and not reference.kind.is_file and not reference.kind.items:
            value = self._here.resolve(reference)
            if value is None or isinstance(value, (float, list, dict)):
                return transfer.text(value).replace("${", "$${")
        return super().embedded(reference, scope)

    def _path(self, step: Step, seen_from: Scope) -> list[str]:
        """Return the parts of a step's qualified name, without nested workflows, whose steps are flattened here."""
        visible, names, scope = seen_from.around(), [step.name], step.scope
        while scope.owner and scope not in visible:
            if whole_of(scope.owner, self._steps):
                names.insert(0, scope.owner.name)
            scope = scope.owner.scope
        return names

    def after(self, other: Any, scope: Scope) -> str:
        step = step_of(other)
        if step is None:
            return super().after(other, scope)
        return self._path(step, scope)[0] if whole_of(step, self._steps) else ""

    def spec(self, workflow: Workflow) -> Spec:
        self.steps(self._steps)
        for step, name in self._models.items():
            file = f"model{self.inputs[name].suffix}"
            self.line(f"  {step}:")
            self.line("    operator: command")
            self.line(f'    with: {{command: [cp, -r, "${{inputs.{name}}}", {file}], files: {{model: {file}}}, code: none}}')
        head = ["apiVersion: weir/v1", "kind: Workflow", f"name: {workflow.name}", f"seed: {workflow.options.get('seed', 1)}"]
        if self.inputs:
            head += ["inputs:", *(f"  {name}: {{type: {_type(value)}}}" for name, value in self.inputs.items())]
        head.append("steps:")
        outputs = ["outputs:", *(f"  {name}: ${{{self.name(reference, Scope())}}}" for name, reference in self.outputs.items())]
        text = "\n".join([*head, *self.lines, *(outputs if self.outputs else ())]) + "\n"
        return Spec(f"{workflow.name}.yaml", text, self.folder, self.files, [None] * len(head) + self.places)


def _type(value: Any) -> str:
    """Return the workflow input type for a value."""
    kinds = {Path: "file", bool: "boolean", int: "integer", float: "number"}
    return next((name for kind, name in kinds.items() if isinstance(value, kind)), "string")


def _is_here(step: Step) -> bool:
    """Report whether a step runs in this process: it is a function, or a loop that contains only functions."""
    if step.inner is None:
        return step.function is not None
    return not step.options.get("search") and all(map(_is_here, step.inner.steps))


def whole_of(step: Step, among: Iterable[Step]) -> Step | None:
    """Return the step in `among` that is or contains `step`."""
    owners = [scope.owner for scope in step.scope.around()]
    return next((whole for whole in among if whole is step or whole in owners), None)


def _all(scope: Scope) -> Iterator[Step]:
    """Yield the steps of a scope, recursively."""
    for step in scope.steps:
        yield step
        if step.inner:
            yield from _all(step.inner)


def _turns(each: Any) -> list[Any]:
    """Return a loop's values in the cluster's order: all combinations, with the last name varying fastest."""
    if isinstance(each, str):
        found = re.fullmatch(r"(-?\d+)\.\.(-?\d+)", each)
        if not found:
            raise ValueError(f"each: cannot iterate over {each!r}")
        return list(range(int(found[1]), int(found[2]) + 1))
    if isinstance(each, Mapping):
        return [dict(zip(each, values, strict=True)) for values in itertools.product(*map(_turns, each.values()))]
    return list(each)
