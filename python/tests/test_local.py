"""A local run of a workflow behaves as a run on a cluster does."""

import dataclasses
import datetime as dt
import enum
import re

import pytest
import sums
import weir

Plan = enum.Enum("Plan", {"FREE": "free"})
Job = dataclasses.make_dataclass("Job", [("day", dt.date), ("plans", tuple[Plan, ...])])
Nested = dataclasses.make_dataclass("Nested", [("table", weir.Table)])


class Model:  # a stand-in for onnx.ModelProto
    def SerializeToString(self):
        return b"weights"


@weir.operator
def fit(share: float) -> weir.Model:
    print(repr(share))
    return Model()


@weir.operator
def score(model: weir.Model, sizes: list[int]) -> int:
    print(model.name, model.read_bytes(), sizes)
    return len(sizes)


@weir.workflow
def flow(share: float = 0.5):
    score(fit(share), (1, 2))


def test_arguments_are_converted(capsys):
    """Functions receive a path for a model, and JSON types for values."""
    assert flow.run(1)["fit.model"].name == "model.onnx"
    assert capsys.readouterr().out == "1.0\nmodel.onnx b'weights' [1, 2]\n"
    with pytest.raises(ValueError, match="^expected number, got 'half'$"):
        flow.run("half")


@pytest.mark.parametrize(
    ("a", "want"),
    [
        (1, {"least": 3, "big": 9, "small": None, "all": [8, 9, 6, 7, 7, 8], "total.sum": 45}),
        (0, {"least": 3, "big": None, "small": None, "all": [7, 8, 5, 6, 6, 7], "total.sum": 39}),
    ],
)
def test_loops_conditions_and_skipped_steps(a, want):
    results = sums.sums.run(a)
    assert {name: results.get(name) for name in want} == want


def test_operator_is_a_plain_function_outside_a_workflow():
    assert sums.add(1, 2) == 3


def test_unknown_names_are_rejected():
    with pytest.raises(KeyError, match=r"the workflow sums has no output 'bigg' \(available: "):
        sums.sums.run(0)["bigg"]
    with pytest.raises(TypeError, match="got an unexpected keyword argument 'b'"):
        sums.sums.run(b=1)


def test_handlers_and_nested_loops(python):
    assert python("-m", "handler") == "[[10, 20], [20, 40]] '0 : '\n"


def test_loop_tolerates_failures(python):
    assert python("-m", "tolerant") == "[12, None, 16] [7, 507, 1007] ValueError: bad 7\nbad 1007\n"


def received(annotation, value):
    """Return the repr of what an operator receives for a parameter with the given annotation."""

    def take(x):
        return repr(x)

    take.__annotations__ = {"x": annotation, "return": str}
    return weir.workflow(lambda: weir.operator(take)(value), name="w").run()["value"]


def test_typed_values_are_restored():
    assert received(dict[str, Job], {"a": {"day": "2026-03-01", "plans": ["free"]}}) == repr({"a": Job(dt.date(2026, 3, 1), (Plan.FREE,))})
    assert received(list[dt.datetime], ["2026-03-01T03:00:00Z"]) == repr([dt.datetime(2026, 3, 1, 3, tzinfo=dt.timezone.utc)])


@pytest.mark.parametrize(
    ("annotation", "value", "message"),
    [
        (dict[str, Job], {"a": {"day": "2026-03-01", "plans": ["paid"]}}, "plans: expected a value of Plan ('free'), got 'paid'"),
        (list[dt.date], ["2026-03-01T03:00:00Z"], "expected a date such as 2026-03-01, got '2026-03-01T03:00:00Z'"),
        (dt.date, dt.datetime(2026, 3, 1, 3), "argument x expects date, got datetime.datetime(2026, 3, 1, 3, 0)"),
        (dt.date | str, "2026-03-01", "parameter x has the unsupported type datetime.date | str"),
        (dict[str, Nested], {}, f"parameter x has the unsupported type {dict[str, Nested]}"),
    ],
)
def test_value_that_json_would_change_is_rejected(annotation, value, message):
    with pytest.raises((TypeError, ValueError), match=re.escape(message)):
        received(annotation, value)
