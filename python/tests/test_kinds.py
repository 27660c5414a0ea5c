import datetime as dt
import enum

import pytest
from weir.kinds import kind_of


def test_which_kinds_accept_each_other():
    Plan, Color = enum.Enum("Plan", {"A": "a"}), enum.Enum("Color", {"A": "a"})
    for expected, got in (dt.date, dt.datetime), (Plan, Color), (list[dt.datetime], tuple[dt.date | None, ...]):
        assert not kind_of(expected).accepts(kind_of(got)), (expected, got)
    for expected, got in (str, dt.date), (dt.date, str), (Plan | None, Plan), (list[Plan], tuple[Plan, ...]):
        assert kind_of(expected).accepts(kind_of(got)), (expected, got)


def test_values_round_trip():
    for annotation, value in [
        (dict[int, float], {10: 1.5}),
        (dict[float, list[tuple[int, str]]], {0.5: [(1, "a")]}),
        (dict[bool, int] | None, {True: 1}),
        (dict[str, int], {"10": 1}),
        (list[float], [0.5, float("inf")]),
        (tuple[int, ...], (3, 4)),
        (tuple, (3, "a")),
    ]:
        kind = kind_of(annotation)
        assert kind.matches(value) and repr(kind.read(kind.write(value).replace("Infinity", '"Infinity"'))) == repr(value), annotation
    assert kind_of(list[float]).accepts(kind_of(list[int])) and kind_of(tuple[int, int] | str)


def test_wrong_key_gets_a_warning():
    with pytest.warns(UserWarning, match="key of type int"):
        assert kind_of(dict[int, int]).read('{"a": 1}') == {"a": 1}
