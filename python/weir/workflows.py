"""Workflows written in Python. Start with `workflow`."""

from __future__ import annotations

import contextlib
import functools
import inspect
import os
import typing
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, overload

from weir import frames
from weir._shared import arrays
from weir._shared.values import without_none
from weir._workflow import graph, source, spec
from weir._workflow.function import hints, kind_of_parameter, location_of
from weir._workflow.graph import Reference
from weir._workflow.writer import Writer, inputs_of
from weir.kinds import Kind

if TYPE_CHECKING:
    from weir.local import Results
    from weir.run import Run


class Workflow:
    """A `@weir.workflow` function. Its parameters are the inputs, and the operators that it calls are the steps."""

    def __init__(self, function: Callable[..., Any], options: Mapping[str, Any] | None = None) -> None:
        self.function, self.options = function, dict(options or {})
        self.__name__: str = function.__name__
        self.name: str = self.options.pop("name", "") or function.__name__.strip("_").lower().replace("_", "-")
        functools.update_wrapper(self, function)

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        """Add the workflow as a step when called inside another workflow. Anywhere else, run it locally; see `run`."""
        if not graph.is_tracing():
            return self.run(*args, **kwargs)
        bound = inspect.signature(self.function).bind(*args, **kwargs)
        bound.apply_defaults()
        flow = graph.current()
        with flow.nested_in(flow.add(self.__name__, {})):
            return self.function(*bound.args, **bound.kwargs)

    def yaml(self) -> str:
        """Return the workflow as YAML for `weir submit`."""
        return self.spec().text

    def save(self, folder: str | os.PathLike[str] = ".") -> Path:
        """Write the workflow's YAML and any notebook functions to the directory `folder`, and return the YAML file's path."""
        return self.spec().save(folder)

    def submit(self, *args: Any, **kwargs: Any) -> Run:
        """Submit the workflow to the default cluster with the given inputs, and return the run.

        To set tags and other options, use `weir.submit`.
        """
        from weir import cluster  # Imported late, because every step imports the workflow's file.

        return cluster.submit(self, self.bind(*args, **kwargs))

    def run(self, *args: Any, **kwargs: Any) -> Results:
        """Run the workflow locally with the given inputs, for tests, and return the outputs by name.

        Python operators run in this process. Built-in operators run on a private cluster that the local `weir` binary
        starts.
        """
        from weir import local  # Imported late, because every step imports the workflow's file.

        arguments = self.bind(*args, **kwargs)
        source.check_not_imported()
        flow, outputs = self.trace()
        file = source.file_of(inspect.getmodule(self.function))
        directory = file.parent if file else None
        for name, (kind, default) in self.inputs.items():
            if name not in arguments and default is None:
                raise TypeError(f"{self.name}: missing required input {name}")
            arguments.setdefault(name, (directory or Path()) / default if kind.is_file and default else default)
        return local.run(self.name, self.options.get("seed", 1), flow, outputs, arguments, directory)

    def bind(self, *args: Any, **kwargs: Any) -> dict[str, Any]:
        """Map arguments to input names."""
        arguments = dict(inspect.signature(self.function).bind(*args, **kwargs).arguments)
        for name, value in arguments.items():
            if self.inputs[name][0].name == "array" and arrays.is_array(value):
                arguments[name] = arrays.write(value, str(frames.temp_directory() / name))
        return arguments

    @functools.cached_property
    def inputs(self) -> dict[str, tuple[Kind, Any]]:
        """The kind and default value of each input."""
        annotations = hints(self, self.function)
        found = {}
        for name, parameter in inspect.signature(self.function).parameters.items():
            kind = kind_of_parameter(self, parameter, annotations)
            if kind.name == "any" or kind.items or (kind.name == "list" and not _is_list(annotations.get(name, type(parameter.default)))):
                raise TypeError(
                    f"{self}: input {name} has the unsupported type {kind}; workflow inputs must be tables, arrays, files, numbers, "
                    "strings, booleans, dates, enums or lists of values"
                )
            found[name] = (kind, None if parameter.default is parameter.empty else parameter.default)
        return found

    def trace(self) -> tuple[graph.Graph, dict[str, Any]]:
        """Trace the function with placeholder inputs, and return its steps and outputs."""
        with graph.tracing() as flow:
            result = self.function(**{name: Reference(None, ("inputs", name), kind) for name, (kind, _) in self.inputs.items()})
            if not flow.root.steps:
                raise TypeError(
                    f"{self}: the workflow has no steps; call a @weir.operator function or a built-in operator such as weir.steps.split"
                )
            return flow, _named(result)

    def spec(self) -> spec.Spec:
        """Return the workflow's YAML together with its code."""
        flow, outputs = self.trace()
        file = source.file_of(inspect.getmodule(self.function))
        location = location_of(self.function)

        writer = Writer(flow, file.parent if file else None)
        description = " ".join((inspect.getdoc(self.function) or "").partition("\n\n")[0].split())
        head = {"apiVersion": "weir/v1", "kind": "Workflow", "name": self.name, "description": description or None, **self.options}
        for name, value in head.items():
            if value is not None:
                writer.field(name, value, location=location)
        if self.inputs:
            writer.line()
            writer.line("inputs:", location)
            for name, value in inputs_of(self.inputs):
                writer.input(name, value, location)
        writer.line()
        writer.line("steps:", location)
        writer.steps(flow.root.steps)
        if outputs:
            writer.line()
            writer.field("outputs", outputs, location=location)
        name = f"{file.stem if file else self.name}.yaml"
        return spec.Spec(name, "\n".join(writer.lines) + "\n", writer.directory, writer.files, writer.locations)

    def __str__(self) -> str:
        return f"{location_of(self.function)}: {self.__name__}"


def _is_list(annotation: Any) -> bool:
    annotation = without_none(annotation)
    base = typing.get_origin(annotation) or annotation
    return isinstance(base, type) and issubclass(base, Sequence)


def _named(result: Any) -> dict[str, Any]:
    """Convert a workflow function's return value to named outputs."""
    if result is None:
        return {}
    if isinstance(result, Mapping):
        return dict(result)
    if hasattr(result, "_asdict"):
        return dict(result._asdict())
    found = result if isinstance(result, (tuple, list)) else [result]
    if not all(isinstance(item, Reference) for item in found):
        raise TypeError("a workflow must return step outputs, as in 'return scores.rmse', or a dictionary of them")
    return {item.names[-1]: item for item in found}


@overload
def workflow(function: Callable[..., Any], /) -> Workflow: ...


@overload
def workflow(**options: Any) -> Callable[[Callable[..., Any]], Workflow]: ...


def workflow(function: Callable[..., Any] | None = None, /, **options: Any) -> Any:
    """Decorate a function as a workflow. Its parameters are the inputs, and the operators that it calls are the steps.

    Args:
        function: The function, when the decorator is used without arguments.
        **options: Top-level workflow fields, such as `name="flats"`, `seed=7` or `start=[{"cron": "0 3 * * *"}]`.

    Returns:
        A `Workflow`.
    """
    if function is None:
        return lambda function: Workflow(function, options)
    return Workflow(function)


def when(condition: Any) -> contextlib.AbstractContextManager[None]:
    """Run the steps in a `with` block only if a condition holds.

    Args:
        condition: An expression such as `scores.rmse < 100`, or `"failed"` or `"always"` to run after a failure.
    """
    return graph.current().with_options({"when": condition})


class _Failure:
    """Failure details for the steps under `weir.when("failed")`.

    Attributes:
        step: The name of the failed step.
        reason: The failure reason.
        run: The run number.
    """

    step: Any = Reference(None, ("failure", "step"), Kind("string"))
    reason: Any = Reference(None, ("failure", "reason"), Kind("string"))
    run: Any = Reference(None, ("run", "number"), Kind("integer"))


failure = _Failure()


def step(name: str = "", /, **options: Any) -> contextlib.AbstractContextManager[None]:
    """Set the name of the step in a `with` block, or options for all steps in the block.

    Args:
        name: The step name.
        **options: Step options, such as `retries=2` or `resources={"memory": "2GiB"}`.
    """
    return graph.current().with_options({**options, "step": name or None})


class Each:
    """The loop variable of `weir.each`: `trial.units` is the current value of `units`.

    Outside the loop, the outputs of its steps are lists. With `max_failures`, `loop.failures("count")` is the number of
    failed items, and `"indexes"`, `"each"` and `"reasons"` select lists of their positions, values and errors.
    """

    def __init__(self, step: graph.Step, names: Iterable[str]) -> None:
        self._step, self._names = step, tuple(names)

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        # Not a method, because a loop variable of this name takes precedence.
        return self._failures if name == "failures" and name not in self._names else self[name]

    def _failures(self, field: str) -> Any:
        if "max_failures" not in self._step.options:
            raise TypeError(f"{self._step.name}: the loop does not tolerate failures; pass max_failures to weir.each")
        if field not in ("count", "indexes", "each", "reasons"):
            raise ValueError(f"failures: unknown field {field!r}; use 'count', 'indexes', 'each' or 'reasons'")
        return Reference(self._step, ("failures", field), Kind("integer" if field == "count" else "list"))

    def __getitem__(self, name: str) -> Any:
        if name not in self._names:
            raise AttributeError(f"unknown loop variable {name!r} (available: {', '.join(self._names) or 'item'})")
        return graph.LoopVariable(self._step, name if isinstance(self._step.options["each"], Mapping) else "")

    def highest(self, score: Any, *, curve: bool = False) -> Best:
        """Select the iteration with the highest `score`, which is a numeric output or a metric of a step in the loop.

        Args:
            score: The value by which the iterations are ranked. An iteration in which it is NaN never wins.
            curve: Use the highest value that each iteration has logged under that name, like `max()` in `best`.
        """
        return self._choose("highest", score, "max" if curve else "")

    def lowest(self, score: Any, *, curve: bool = False) -> Best:
        """Select the iteration with the lowest `score`, which is a numeric output or a metric of a step in the loop.

        Args:
            score: The value by which the iterations are ranked. An iteration in which it is NaN never wins.
            curve: Use the lowest value that each iteration has logged under that name, like `min()` in `best`.
        """
        return self._choose("lowest", score, "min" if curve else "")

    def _choose(self, direction: str, score: Any, function: str) -> Best:
        if not isinstance(score, Reference) or self._step.inner is None:
            raise TypeError(f"selecting the best iteration: the score must be a numeric output of a step in the loop, got {score!r}")
        name = self._step.inner.name(score).removeprefix("steps.")
        best = f"{direction} {function}({name})" if function else f"{direction} {name}"
        if self._step.options.setdefault("best", best) != best:
            raise TypeError(f"{self._step.name}: the loop already has a criterion for its best iteration: {self._step.options['best']}")
        return Best(self._step)


class Best:
    """The best iteration of a loop: `best(trained.model)` is its model, and `best(trial.units)` is its value of `units`."""

    def __init__(self, step: graph.Step) -> None:
        self._step = step

    def __call__(self, value: Any) -> Any:
        if not isinstance(value, Reference) or self._step.inner is None:
            raise TypeError(f"selecting the best iteration: expected an output of a step in the loop, got {value!r}")
        names = self._step.inner.name(value).split(".")
        return Reference(self._step, ("best", *names[names[0] == "steps" :]), value.kind)


def _compact(values: Any) -> Any:
    """Write a range as a workflow does, so that its length is not limited like that of a list."""
    if not isinstance(values, range):
        return values
    return f"{values.start}..{values[-1]}" if values.step == 1 and len(values) > _MAX_LISTED else list(values)


_MAX_LISTED = 1000  # values of a list in a workflow file


@contextlib.contextmanager
def each(
    values: Any = None, /, *, step: str = "", at_most: int | None = None, search: Any = None, max_failures: Any = None, **named: Any
) -> Iterator[Each]:
    """Run the steps in a `with` block once per value, or once per combination of values (a grid search).

    Example:
        with weir.each(lr=[0.01, 0.1]) as trial:
            trained = weir.steps.train(data=parts.train, optimizer={"name": "adam", "learning_rate": trial.lr})
            scores = weir.steps.evaluate(data=parts.validation, model=trained.model)
        best = trial.lowest(scores.rmse)(trained.model)

    Args:
        values: A list or range of values, a list input or a list output. The current one is `trial.item`.
        step: The name of the loop step.
        at_most: The maximum number of concurrent iterations.
        search: The hyperparameter search settings, as in a YAML workflow, such as `{"sampler": "tpe", "samples": 40}`.
        max_failures: How many iterations may fail without failing the loop: a number, or a share such as `"0.5%"`.
            The outputs of a failed iteration are None.
        **named: Lists of values by name, instead of `values`. A nested loop needs names if its steps read the outer `item`.

    Yields:
        The loop variable, an `Each`.
    """
    if isinstance(max_failures, (list, tuple)):  # a loop variable of this name
        named, max_failures = {**named, "max_failures": max_failures}, None
    values, named = _compact(values), {name: _compact(value) for name, value in named.items()}
    if (values is None) == (not named):
        raise TypeError("weir.each: pass either one list or named lists, as in weir.each(units=[16, 64])")
    flow = graph.current()
    options = {"step": step or None, "each": values if values is not None else named, "at_most": at_most, "search": search}
    loop = flow.add("each", options if max_failures is None else {**options, "max_failures": max_failures})
    with flow.nested_in(loop):
        yield Each(loop, values if isinstance(values, Mapping) else named or ("item",))
