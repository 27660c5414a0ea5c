"""Validate, fork, warm start and examine a module in several shards."""

import functools
import random
from pathlib import Path

import weir

SPEC = Path(__file__).parent / "tied.yaml"
ONE = {"train.model_parallel.shards": 1, "train.workers": 1}
FOUR = {"train.model_parallel.shards": 4}
PLANTED = 20


def table(name, planted=None):
    draw = random.Random(name)
    pairs = [(draw.gauss(0, 1), draw.gauss(0, 1)) for _ in range(80)]
    lines = [f"{planted if planted and number == PLANTED else a},{b},{a - b}\n" for number, (a, b) in enumerate(pairs, 1)]
    Path(name).write_text("a,b,y\n" + "".join(lines))
    return {"data": str(Path(name).absolute())}


def result(run):
    run = run.wait(quiet=True)
    scores = [point["validation_rmse"] for point in run.points("train") if "validation_rmse" in point]
    assert len(scores) == 4, scores
    return run["train.digest"], run["train.best"], scores


parent = weir.submit(SPEC, table("first.csv"))
want = result(parent)
for settings in FOUR, ONE:
    got = result(parent.fork(3, settings=settings))
    assert got == want, f"the fork with {settings} gives {got}, but its parent {want}"

for start in functools.partial(parent.fork, 3), parent.retry:
    message = "the job started"
    try:
        start(settings={"train.model_parallel.shards": 7})
    except weir.Refused as error:
        message = str(error)
    assert "a pipeline of 7 shards needs a stage with parameters for each" in message, message

warm = [result(weir.submit(SPEC, table("second.csv"), settings=settings | {"train.from": "tied@1"})) for settings in (FOUR, ONE)]
assert warm[0] == warm[1], f"a warm start depends on the shards: {warm}"

failed = weir.submit(SPEC, table("planted.csv", 1e30), settings=FOUR)
message = "the job succeeded"
try:
    failed.wait(quiet=True)
except weir.RunFailed as error:
    message = str(error)
assert f"because of record {PLANTED} " in message, message
assert failed.records(quiet=True)["records"][0]["record"] == PLANTED

examined = parent.records(4, quiet=True)["gradient_norm"]
recorded = next(point["gradient_norm"] for point in parent.points("train") if point["step"] == 4)
assert abs(examined - recorded) < 1e-5 * recorded, f"the examined gradient has the norm {examined}, but the job's had {recorded}"
