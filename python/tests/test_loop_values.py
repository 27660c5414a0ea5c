"""Mistakes and special cases of loops. TestGeneratedLoopsInPython in the Go package workflow checks the values that steps receive."""

import pytest
import weir
from weir._workflow.spec import DefinitionError


@weir.operator
def show(text: str) -> str:
    return text


def after_its_block():
    with weir.each(["a"]) as first:
        show(first.item)
    with weir.each(["b"]):
        show(first.item)


def hidden_by_a_key():
    with weir.each(region=["eu"]) as outer, weir.each([{"region": "us"}]):
        show(outer.region)


def after_a_dollar():
    with weir.each([5]) as loop:
        show(f"${loop.item}")


@pytest.mark.parametrize(
    ("function", "message"),
    [(after_its_block, "used outside its block"), (hidden_by_a_key, "hidden by the loop"), (after_a_dollar, "put a space between them")],
)
def test_variable_that_would_get_another_value_is_refused(function, message):
    with pytest.raises((TypeError, DefinitionError), match=message):
        weir.workflow(function).yaml()


def test_grid_can_be_a_dictionary_or_name_its_variable_item():
    @weir.workflow
    def grids():
        with weir.each(item=["a"]) as outer, weir.each({"size": [1, 2]}) as inner:
            return {"got": show(f"{outer.item}{inner.size}")}

    assert grids.run()["got"] == [["a1", "a2"]]
    assert "${each.item}${each.size}" in grids.yaml()


def test_none_selects_the_default_of_a_built_in_setting():
    @weir.workflow
    def sweep(data: weir.Table):
        parts = weir.steps.split(data=data, label="y")
        with weir.each([{"name": "sgd", "momentum": None}]) as loop:
            weir.steps.train(data=parts.train, optimizer=loop.item)

    assert "each: [{name: sgd}]" in sweep.yaml()


@weir.operator
def parse(text: str) -> float:
    return float(text)


def test_nan_never_wins_a_local_sweep():
    @weir.workflow
    def sweep():
        with weir.each(["nan", "2", "1"]) as loop:
            loss = parse(loop.item)
        return {"winner": loop.lowest(loss)(loop.item)}

    assert sweep.run()["winner"] == "1"


def test_sweep_can_rank_by_a_curve():
    @weir.workflow
    def sweep():
        with weir.each(["fit.py"]) as loop:
            fit = weir.steps.command(command=["python3", loop.item])
        loop.highest(fit["accuracy"], curve=True)

    assert "best: highest max(command.accuracy)" in sweep.yaml()
