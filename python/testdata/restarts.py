"""Kills and restarts the functions of a file under `reproducible: true`, on one rank: `restarts.py [--forkserver] FILE [FUNCTION ...]`.

Each function whose name starts with `train_` runs once without the setting's checkpoints, and once with kills. Its result,
its journal and its text files must be the same. Its attribute `warning` is a warning that it must cause, and `lost` has the
paths that the audit must name. Every start is a fork of this process, which spares the imports. test/hosts has the tests with agents.

A function whose name starts with `skip_` has two epochs of 80 batches of two records, and adds a byte to the file `loads` for each
record that it loads. It is resumed at 10 % and at 90 % of its second epoch.

The workers of a loader are forks too. With --forkserver, they import the file instead, as they do by default from Python 3.14 on.
"""

import argparse
import collections
import contextlib
import json
import multiprocessing
import os
import signal
import sys
import tempfile
import types
from pathlib import Path

from weir.reproducible import agent, startup

Journal = collections.namedtuple("Journal", "weights lost")
start_method = "fork"


def prepare(directory, **plan):
    (directory / "work").mkdir(parents=True)
    (directory / "plan.json").write_text(json.dumps({"directory": str(directory / "work"), "numbering": 2, **plan}))
    os.environ["WEIR_JOURNAL"] = str(directory)
    agent.plan.cache_clear()


def warnings_in(root):
    return "".join(path.read_text() for path in root.glob("*/warnings"))


def launch(function, directory, **plan):
    """Run one start, and return its exit code and the lines of its journal."""

    def run():
        os.setpgid(0, 0)
        prepare(directory, **plan)
        os.chdir(directory / "work")
        multiprocessing.set_start_method(start_method, force=True)
        sys.modules["random"].seed(1)  # A fork seeds it again.
        Path("result.txt").write_text(repr(function()))

    process = multiprocessing.get_context("fork").Process(target=run)
    process.start()
    process.join()
    with contextlib.suppress(ProcessLookupError):  # The workers of a killed process would linger.
        os.killpg(process.pid, signal.SIGKILL)
    return process.exitcode, [json.loads(line) for path in directory.glob("0.journal") for line in path.read_text().splitlines()]


def start(function, directory, kill_after):
    code, entries = launch(function, directory, kills={"running": kill_after} if kill_after else {})
    assert code == (-9 if kill_after else 0), f"{function.__name__} exited with {code}"
    lost = [path for entry in entries for path in entry.get("restore", {}).get("lost", ())]
    return Journal({entry["step"]: entry["weights"] for entry in entries if "step" in entry}, lost)


def run(function, root, interval, kills):
    """Return the journal of each start, the final text files, and the warnings."""
    os.environ.update(WEIR_CHECKPOINTS=str(root / "checkpoints"), WEIR_COMMITS="", WEIR_CHECKPOINT_EVERY=interval)
    journals = [start(function, root / str(i), step) for i, step in enumerate([*kills, 0])]
    files = {path.name: path.read_text() for path in (root / str(len(kills))).rglob("*") if path.suffix in (".txt", ".csv")}
    return journals, files, warnings_in(root)


def check(function, root):
    (record,), want, _ = run(function, root / "undisturbed", "never", [])
    # With epochs of six steps, the checkpoints are within an epoch and at the end of one.
    journals, got, warnings = run(function, root / "killed", "4", [7, 10, 14])
    name, warning = function.__name__, getattr(function, "warning", "")
    assert warning in warnings and bool(warning) == bool(warnings), f"{name}: the warnings are {warnings!r}"
    if not warning:
        assert [min(journal.weights) for journal in journals] == [1, 5, 9, 13], f"{name} did not resume: {journals}"
    lost = {path for journal in journals for path in journal.lost}
    assert lost == set(getattr(function, "lost", ())), f"{name}: the audit names {lost}"
    if not lost:
        differing = [step for journal in journals for step, weights in journal.weights.items() if record.weights.get(step) != weights]
        assert not differing, f"{name} differs in steps {differing}"
        assert got == want, f"{name}: got {got}, want {want}"


def check_skipping(function, root):
    (record,), _, _ = run(function, root / "undisturbed", "never", [])
    reloaded = []
    for step in 88, 152:
        (_, resumed), _, warnings = run(function, root / str(step), str(step), [step + 2])
        assert not warnings and not resumed.lost, f"{function.__name__}: {warnings} {resumed.lost}"
        assert resumed.weights == {later: record.weights[later] for later in range(step + 1, 161)}, f"{function.__name__} differs"
        reloaded.append((root / str(step) / "1" / "loads").stat().st_size - 2 * (160 - step))
    assert reloaded[0] == reloaded[1] <= 16, f"{function.__name__} loaded {reloaded} records again"


def load_as_main(path):
    """Run a file as the main module, from which the workers of a loader get its classes."""
    script = types.ModuleType("__main__")
    script.__file__ = str(path)
    sys.modules["__main__"] = script
    exec(compile(path.read_bytes(), str(path), "exec"), vars(script))
    return vars(script)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--forkserver", action="store_true")
    parser.add_argument("file", type=Path)
    parser.add_argument("names", nargs="*")
    flags = parser.parse_args()
    if flags.forkserver:
        start_method = "forkserver"
        os.environ["PYTHONPATH"] = os.pathsep.join([str(Path(agent.__file__).parents[1] / "startup"), *map(os.path.abspath, sys.path)])
    with tempfile.TemporaryDirectory() as temporary:
        prepare(Path(temporary))
        startup.install()
        functions = load_as_main(flags.file.resolve())
        for name in flags.names or [name for name in functions if name.startswith(("train_", "skip_"))]:
            checker = check_skipping if name.startswith("skip_") else check
            checker(functions[name], Path(temporary, name))
