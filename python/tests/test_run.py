import io
import re
import socket

import pytest
import weir
from weir.run import Run, Runs, _ProgressPrinter


def summary(number, rate, metrics):
    times = {"started_at": "2026-03-01T12:00:00.123456789Z", "ended_at": None}
    return {
        "number": number,
        "workflow": "ads",
        "state": "failed",
        "note": "<b>",
        "tags": {},
        "params": {"rate": rate, "epochs": 5},
        "metrics": metrics,
        **times,
    }


@pytest.fixture
def run():
    steps = [{"name": "evaluate", "state": "succeeded", "outputs": {"auc": 0.75}}]
    return Run(None, {"id": "R", "number": 1, "workflow": "ads", "state": "succeeded", "steps": steps, "outputs": {}})


def test_list_displays_only_the_parameters_that_differ():
    html = Runs(None, [summary(2, 0.1, {}), summary(1, 0.2, {"evaluate.auc": 0.75})])._repr_html_()
    assert re.findall("<th>(.*?)</th>", html)[3:] == ["started_at", "ended_at", "note", "metrics.evaluate.auc", "params.rate"]
    assert re.findall("<td.*?>(.*?)</td>", html)[-5:] == ["2026-03-01 12:00:00", "", "&lt;b&gt;", "0.75", "0.2"]


@pytest.mark.parametrize(
    ("name", "hint"),
    [("auc", "did you mean 'evaluate.auc'?"), ("evaluate.acu", "did you mean 'evaluate.auc'?"), ("x", "available: evaluate.auc")],
)
def test_unknown_output_gets_a_suggestion(run, name, hint):
    with pytest.raises(KeyError) as error:
        run[name]
    assert str(error.value) == f"run 1 (last known state: succeeded) has no output {name!r} ({hint})"
    assert run.get(name) is None


def test_progress_includes_lost_tasks_and_notes(run):
    output = io.StringIO()
    printer = _ProgressPrinter(output)
    printer.finish(run)
    loss = {"kind": "task_lost", "step": "train", "message": "worker 0 ran out of memory"}
    step = {"name": "train", "state": "running", "outputs": {"notes": ["the model does not look at city"]}}
    run = Run(None, {"id": "S", "number": 2, "workflow": "ads", "state": "running", "steps": [step], "outputs": {}, "events": [loss]})
    printer.update(run, [])
    printer.finish(run)
    assert output.getvalue().splitlines() == [
        "run 1: succeeded",
        "run 2: train · tasks lost: 1 (latest: worker 0 ran out of memory)",
        "run 2: running",
        "note: train: the model does not look at city",
    ]


def test_connection_error_names_the_address():
    with socket.socket() as closed:  # A bound socket that does not listen refuses connections.
        closed.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{closed.getsockname()[1]}"
        with pytest.raises(weir.Unreachable, match=f"^cannot reach a gateway at {address} "):
            weir.Client(address, timeout=1).predict("ads", {"x": 1})


def test_trials_skip_the_steps_that_are_not_loops(run):
    trial = {"number": 2, "state": "succeeded", "each": '{"lr": 0.1}', "outputs": {}, "reason": ""}
    run.content["steps"].append({"name": "search", "children": {"best": {"output": "auc"}, "list": [trial]}})
    assert [row["each.lr"] for row in run.trials()] == [0.1]


def test_run_that_is_not_exact_shows_the_cause():
    cause = "step train: the restore of step 5 lost <saver>"
    run = Run(None, {"id": "R", "number": 1, "workflow": "ads", "state": "succeeded", "steps": [], "outputs": {}, "not_exact": cause})
    assert run.not_exact == cause
    assert repr(run) == "<run 1 of ads: succeeded (not exact)>"
    assert "lost &lt;saver&gt;" in run._repr_html_()
