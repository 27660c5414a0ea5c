"""Raise an error in each function of weir.reproducible in turn: `broken_hooks.py FILE [MAX_DEPTH]`.

Each function of FILE whose name starts with `train_` must still end with the files of an undisturbed run. An error directly
below a hook must also cause a warning. MAX_DEPTH limits the distance from a hook. It runs on restarts.py's harness.
"""

import contextlib
import multiprocessing
import os
import re
import shutil
import signal
import sys
import tempfile
from pathlib import Path

import restarts
from weir.reproducible import startup

PACKAGE = str(Path(startup.__file__).parent)
# The guards themselves, and the code that only passes the script's calls and data on.
PLUMBING = {
    "guard.py": "*",
    "iterables.py": "*",
    "agent.py": "plan _path",
    "loops.py": "iterate",
    "loop.py": "guarded close",
    "recovery.py": "guarded enter may_save _guarded_without_checkpoint _folder",
    "storage/common.py": "exists",
    "ranks.py": "contained",
    "libraries.py": "replaced",
    "debugger.py": "enter_if_due",
    "hooks.py": "<lambda> _optimizer_step _scaler_step _update _begin_update _end_update _unscale_loss _fork_changes <genexpr> "
    "_create_optimizer __init__",
    "journal.py": "flush",
    "scores.py": "record report",
    "writes.py": "_observe",
    "startup.py": "find_spec <genexpr> execute_and_act",
    "parameters/sources.py": "_parse _compose _derive_arguments",
    "loaders/tracking.py": "_next_batch _assign_batch _receive _observer link_of <lambda>",
    "loaders/skipping.py": "next_batch assign_batch _load_here _is_skipped <lambda>",
    "loaders/history.py": "__init__ before_batch",
    "loaders/channel.py": "serve receive _file",
    "trainer.py": "_train on_train_begin on_epoch_begin on_epoch_end get_batch_samples",
    "lightning.py": "_run start_training start_epoch run_batch update_metric",
    "best.py": "_train _fit",
    "rotation.py": "_train _follow_first_rank",
}


def name_of(code):
    return os.path.relpath(code.co_filename, PACKAGE), code.co_name, code.co_firstlineno


def is_plumbing(code):
    file, function, _ = name_of(code)
    return PLUMBING.get(file) == "*" or function in PLUMBING.get(file, "").split()


def is_hook(code):
    return code.co_filename.startswith(PACKAGE) and not is_plumbing(code)


def run(function, directory, trace):
    """Run one start with a tracer, and return its files and its warnings."""

    def start():
        os.setpgid(0, 0)
        restarts.prepare(directory / "start", outputs=["."])
        os.environ.update(WEIR_CHECKPOINTS=str(directory / "checkpoints"), WEIR_COMMITS="", WEIR_CHECKPOINT_EVERY="4")
        os.environ["WEIR_METRICS"] = str(directory / "metrics")
        os.chdir(directory / "start" / "work")
        with (directory / "log").open("w") as log:
            os.dup2(log.fileno(), 1)
            os.dup2(log.fileno(), 2)
        sys.modules["random"].seed(1)  # A fork seeds it again.
        sys.settrace(trace)
        Path("result.txt").write_text(repr(function()))

    process = multiprocessing.get_context("fork").Process(target=start)
    process.start()
    process.join(120)
    if process.exitcode != 0:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
    files = {path.name: path.read_text() for path in directory.glob("start/work/*.txt")}
    outcome = files if process.exitcode == 0 else (directory / "log").read_text()[-600:], restarts.warnings_in(directory)
    shutil.rmtree(directory)
    return outcome


def find_hooks(function, root):
    """Return the files of an undisturbed run, and the distance from a hook of each function that it calls."""
    listing = root / "functions"
    seen = set()

    def note(frame, *_):
        code = frame.f_code
        if code not in seen and is_hook(code):
            seen.add(code)
            depth = 0
            while frame := frame.f_back:
                depth += is_hook(frame.f_code)
            with listing.open("a") as file:
                print(depth, *name_of(code), file=file)

    files, warnings = run(function, root / "undisturbed", note)
    assert isinstance(files, dict) and "own code failed" not in warnings, (files, warnings)
    lines = (line.split() for line in listing.read_text().splitlines())
    return files, {(file, name, int(line)): int(depth) for depth, file, name, line in lines}


def breaking(target):
    def trace(frame, *_):
        code = frame.f_code
        if code.co_name == target[1] and code.co_filename.startswith(PACKAGE) and name_of(code) == target:
            raise LookupError("injected")

    return trace


def check(function, root, max_depth):
    root.mkdir()
    want, depths = find_hooks(function, root)
    targets = [target for target, depth in depths.items() if depth <= max_depth]
    assert len(targets) > 10, targets
    problems = []
    for target in targets:
        got, warnings = run(function, root / "broken", breaking(target))
        if got != want:
            problems.append(f"{target}: {got}")
        elif depths[target] == 0 and not re.search("injected|did not respond", warnings):  # The latter is from a loader's worker.
            problems.append(f"{target}: no warning")
    print(f"{function.__name__}: {len(targets)} functions", *problems, sep="\n", flush=True)
    return not problems


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        restarts.prepare(Path(temporary))
        startup.install()
        exec(compile(Path(sys.argv[1]).read_bytes(), sys.argv[1], "exec"), functions := {"__name__": "__main__"})
        max_depth = int(sys.argv[2]) if len(sys.argv) > 2 else sys.maxsize
        passed = [check(each, Path(temporary, name), max_depth) for name, each in functions.items() if name.startswith("train_")]
        assert passed and all(passed)
