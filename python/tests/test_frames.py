from types import SimpleNamespace

import pytest
from weir import frames


class Frame:  # a stand-in for a pandas data frame
    def __init__(self, columns, *index):
        self.columns, self.index = columns, SimpleNamespace(names=index)

    def reset_index(self, level):
        return Frame([*level, *self.columns])


def test_named_index_becomes_a_column():
    assert frames.normalize(Frame(["area"], "day", None)).columns == ["day", "area"]
    assert frames.normalize(Frame(["day", "area"], "day")).columns == ["day", "area"]


def test_ambiguous_columns_are_rejected():
    with pytest.raises(ValueError, match="data frame: duplicate column 'area'; rename or drop one"):
        frames.normalize(Frame(["area", "day", "area"], None))
    with pytest.raises(ValueError, match="data frame: multi-level columns are not supported; flatten them"):
        frames.normalize(Frame(SimpleNamespace(nlevels=2)))
