import shutil
from pathlib import Path

import flats
import pytest


def write_workflow(body):
    """Write wrong.py, with the body of its workflow on line 6."""
    shutil.copy(flats.__file__, ".")
    imports = "import weir\nfrom flats import clean, halve\n"
    Path("wrong.py").write_text(f"{imports}\n@weir.workflow\ndef wrong(raw: weir.Table, rate: float):\n    {body}\n")


@pytest.mark.parametrize(
    ("body", "message"),
    [
        (
            "halve(raw, weir.steps.split(data=raw, label='a').train)",
            "halve: argument border expects number, got split.train of type dataset",
        ),
        ("halve(raw)", "missing a required argument: 'border'"),
        ("clean(raw, share='a')", "clean: argument share expects number, got 'a'"),
        ("if rate > 1: clean(raw)", "inputs.rate > 1: not known until the workflow runs; use 'with weir.when(…):'"),
        ("clean(raw, share=rate * 2)", "argument share: the expression inputs.rate * 2 is allowed only in conditions"),
        ("clean(raw)['price']", "clean.table: this table does not exist until the workflow runs"),
        ("halve(raw, 1.0).other", "step halve: unknown output 'other' (available: cheap, dear)"),
        ("weir.steps.split(data=raw, lable='a')", "lable"),
    ],
)
def test_definition_errors_report_their_line(body, message, python):
    write_workflow(body)
    output = python("-m", "weir", "wrong.py", fails=True)
    assert message in output
    assert 'wrong.py", line 6' in output
    assert "operators.py" not in output


def test_workflow_needs_a_step(python):
    write_workflow("pass")
    assert "the workflow has no steps" in python("-m", "weir", "wrong.py", fails=True)


@pytest.mark.parametrize("reference", ["ones.py", "ones.py:one"])
def test_submit_during_import_is_rejected(reference, python):
    """Every step imports the workflow's file, so importing it must not submit a run."""
    Path("ones.py").write_text(
        "import weir\n\n@weir.operator\ndef one() -> int:\n    return 1\n\n@weir.workflow\ndef ones():\n    one()\n\nones.submit()\n"
    )
    output = python("-m", "weir", reference, fails=True)
    assert "line 11" in output
    assert 'move that code under if __name__ == "__main__"' in output


def test_missing_module_error_has_location_and_fix(python, monkeypatch):
    Path("one.py").write_text("import weir\n\n@weir.operator\ndef one() -> int:\n    import no_such_module\n    return 1\n")
    monkeypatch.setenv("WEIR_STEP", "one")
    output = python("-m", "weir", "one.py:one", fails=True)
    assert "No module named 'no_such_module'; install it on this node for " in output
    assert '"one.py", line 5' in output


def test_yaml_errors_map_to_python_lines(monkeypatch):
    source = Path(flats.__file__)
    monkeypatch.chdir(source.parent)
    [(number, code)] = [(i, text.strip()) for i, text in enumerate(source.read_text().splitlines(), 1) if "parts = " in text]
    spec = flats.flats.spec()
    line = spec.text.split("\n").index("  split:") + 3
    explained = spec.explain(f"flats.yaml:{line}:7: there is no column\n  {line} | with\n     | ^^^^\nflats.yaml:999:1: more")
    assert explained == f"flats.py:{number}: there is no column\n  {number} | {code}\nflats.yaml:999:1: more"
