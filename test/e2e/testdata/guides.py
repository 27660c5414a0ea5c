"""Runs examples of the guides on a cluster, in the current directory, and checks their results."""

import re
import runpy
import subprocess
import sys
import textwrap
import time
from pathlib import Path

import weir

GUIDES = Path(__file__).parents[3] / "docs" / "guides"
WORKFLOW_HEAD = """\
apiVersion: weir/v1
kind: Workflow
name: example
inputs: {visits: {type: file, default: visits.csv}, photos: {type: file, default: photos}}
steps:
"""


def example(guide, marker):
    """Returns the only code block of a guide that contains the marker."""
    page = (GUIDES / f"{guide}.md").read_text("utf-8")
    blocks = re.findall(r"^```\w+\n(.*?)^```", page, re.MULTILINE | re.DOTALL)
    matches = [block for block in blocks if marker in block]
    assert len(matches) == 1, f"{guide}.md has {len(matches)} examples with {marker!r}"
    return matches[0]


def run_script(code, **variables):
    """Runs code as a user's script, and returns its variables. It needs a file, from which Weir uploads operators."""
    script = Path(f"example{len(list(Path().glob('example*.py')))}.py").absolute()
    script.write_text(code, "utf-8")
    return runpy.run_path(str(script), {"weir": weir, **variables}, "__main__")


def run_shell(code):
    subprocess.run(["sh", "-ec", code], check=True, stdout=sys.stderr)


def validate(workflow):
    Path("example.yaml").write_text(workflow, "utf-8")
    run_shell("weir validate example.yaml")


def check_yaml():
    validate(example("schedules", "nightly-sla"))
    validate(WORKFLOW_HEAD + textwrap.indent(example("splits", "${inputs.visits}"), "  "))
    validate(WORKFLOW_HEAD + textwrap.indent(example("text-and-images", '"${inputs.photos}"'), "  "))

    split = '  split: {operator: split, with: {data: "${inputs.visits}", label: readmitted, categories: [patient], validation: 0.1}}\n'
    train = textwrap.indent(example("tuning", "patience: 5"), "  ")
    table = textwrap.indent(example("models", "admit_after"), "      ")
    validate(WORKFLOW_HEAD + split + train + table)


def check_fork():
    difference = run_script(example("rewind", "run.fork("))["difference"]
    assert difference["step"] == 11, difference


def check_training():
    run_script(example("trees", "weir.train("))["run"].wait()
    run_script(example("splits", "weir.train("))["run"].wait()


def check_approval():
    run = run_script(example("approvals", "def release"))["run"]
    while not run.approvals():
        assert run.refresh().state not in ("succeeded", "failed"), run.state
        time.sleep(0.05)
    run_script(example("approvals", "weir.approvals()"))
    assert not run.approvals()
    run.wait()
    run_shell("weir model show flats@champion")


def check_search():
    code = example("tuning", "def tune").replace('"samples": 30', '"samples": 3')
    run = run_script(code)["run"]
    rates = [trial["each.lr"] for trial in run.trials()]
    assert len(rates) == 3, rates
    assert run["lr"] == max(rates), (run["lr"], rates)  # In this range, a higher rate converges faster.


def check_loop():
    run = run_script(example("loops", "weir.each("))["run"]
    assert run["prices"] == [1.5, None, 4], run["prices"]


def check_schedule():
    backfill = run_script(example("schedules", "weir.add_schedule("))["schedule"].wait_for_backfill()
    assert backfill.succeeded == 2, backfill


def check_serving():
    weir.deploy("flats@1")
    shown = subprocess.check_output(["weir", "model", "show", "flats@1"], text=True)
    gateway = re.search(r"(http://[^/]+)/v2/", shown)[1]
    run_script(example("model-monitoring", "client.feedback("), client=weir.Client(gateway))
    run_shell(example("http-api", "POST /deployments"))


def write_data():
    flats = [f"{1 + i % 5},{20 + i % 131},{9000 * (1 + i % 5) + 3000 * (20 + i % 131)}\n" for i in range(600)]
    Path("flats.csv").write_text("rooms,area,price\n" + "".join(flats))
    visits = [f"p{i // 3},{i % 11},{int(i % 11 > 6)}\n" for i in range(150)]
    Path("visits.csv").write_text("patient,days,readmitted\n" + "".join(visits))
    for animal in "cat", "dog":
        Path("photos", animal).mkdir(parents=True)
        Path("photos", animal, "1.jpg").write_text(animal)  # Validation does not decode images.


write_data()
check_yaml()
check_fork()  # registers flats@1
check_training()  # registers flats@2
check_approval()
check_search()
check_loop()
check_schedule()
check_serving()
