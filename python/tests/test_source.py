from weir._workflow.source import _Cells


def test_notebook_extraction_inlines_constants():
    """If a value has no literal, such as infinity, its defining statement is included instead."""
    cells = ["import math\nworst = math.inf", "share = 0.1", "def best(x):\n    return min(worst, share * x)"]
    module = {}
    exec(_Cells(cells, {"worst": float("inf"), "share": 0.2}).extract("best"), module)
    assert module["best"](10) == 2
