"""Recover examples/rewind with a fork, and with a retry that skips the step: rewind.py WORKFLOW."""

import subprocess
import sys

import weir

run = weir.submit(sys.argv[1])
try:
    run.wait(quiet=True)
except weir.RunFailed as error:
    assert "step 122 is not finite because of record 1080 (rides.csv:1338)" in str(error), error
else:
    raise AssertionError("the poisoned record did no harm")

command = "weir run fork 1 --at 121 --skip-records 1080 --publish --watch"
output = subprocess.check_output(command.split(), text=True)
assert "at step 121, and first replays" in output and "from the checkpoint of step" in output, output
fork = weir.run(2)
assert fork["evaluate.rmse"] < 2 and "export.model" in fork, dict(fork)

run.retry(settings={"train.non_finite": "skip"}).wait(quiet=True)
from_start = weir.submit(sys.argv[1], settings={"train.non_finite": "skip"}, fresh=True).wait(quiet=True)
assert (run["train.skipped"], run["train.digest"]) == (3, from_start["train.digest"]), dict(run)
