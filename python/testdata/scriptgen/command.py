"""Generate training scripts, interrupt them, and compare their files with those of an undisturbed run."""

import argparse
import math
import os
import random
import shutil
import subprocess
import sys
import tempfile
from dataclasses import replace
from importlib.util import find_spec
from pathlib import Path

from scriptgen import cases, scripts
from scriptgen.habits import FRAMEWORKS, HABITS

_PACKAGE = Path(__file__).resolve().parent
_ENVIRONMENT = {
    "PYTHONHASHSEED": "0",
    "OMP_NUM_THREADS": "1",
    "OPENBLAS_NUM_THREADS": "1",
    "MKL_NUM_THREADS": "1",
    "CUDA_VISIBLE_DEVICES": "",
    "HF_HUB_OFFLINE": "1",
    "AWS_EC2_METADATA_DISABLED": "true",
    "GLOO_SOCKET_IFNAME": "lo0" if sys.platform == "darwin" else "lo",
}


def _parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scriptgen", description=__doc__)
    parser.add_argument("--seed", type=int, default=random.randrange(10**9), help="the first script's seed; fresh by default")
    parser.add_argument("--count", type=int, default=1, help="the number of scripts, which get consecutive seeds")
    parser.add_argument("--ranks", type=int, choices=[1, 2, 3])
    parser.add_argument("--framework", choices=FRAMEWORKS)
    parser.add_argument("--launcher", choices=cases.LAUNCHERS)
    parser.add_argument("--origin", choices=cases.ORIGINS, help="where the classes are defined")
    parser.add_argument("--failure", choices=[*cases.FAILURES, "none"])
    parser.add_argument("--habit", action="append", default=[], choices=[*HABITS, *cases.OPTIONS, "stock"], help="repeatable")
    parser.add_argument("--each-habit", action="store_true", help="generate one script for each habit, instead of --count")
    parser.add_argument("--case", action="append", type=cases.Case.from_json, help="run a case that a failure printed; repeatable")
    parser.add_argument("--jobs", type=int, default=1, help="the number of scripts that run at once")
    parser.add_argument("--minutes", type=float, default=math.inf, help="begin no script after this time")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep the files and logs of all starts in DIR/SEED, which is replaced")
    parser.add_argument("--write", type=Path, metavar="DIR", help="only write the scripts, to DIR/SEED")
    parser.add_argument("--no-shrink", action="store_true", help="do not simplify failed cases")
    parser.add_argument("--strict", action="store_true", help="fail on every unexpected finding, even a warning")
    parser.add_argument("--verbose", action="store_true", help="also print the cases that pass")
    return parser.parse_args()


def _select(flags: argparse.Namespace) -> list[cases.Case]:
    if flags.case:
        return flags.case
    selections = [flags.habit] * flags.count
    if flags.each_habit:
        selections = [[name] for name, habit in HABITS.items() if flags.framework in (None, *habit.frameworks)]
    drawn = [cases.draw(seed, flags.framework, flags.ranks, flags.launcher, names) for seed, names in enumerate(selections, flags.seed)]
    return [replace(case, origin=flags.origin or case.origin, failure=flags.failure or case.failure) for case in drawn]


def main() -> int:
    """Run the command, and return its exit code."""
    flags = _parse()
    if flags.write:
        for case in _select(flags):
            scripts.write(case, flags.write / str(case.seed))
        return 0
    if _PACKAGE.parent.name != "site-packages":
        return _run_installed_copy()
    from scriptgen import campaign  # It imports PyTorch.

    directory = flags.keep.resolve() if flags.keep else _PACKAGE.parents[1] / "runs"
    return 0 if campaign.run(_select(flags), directory, flags) else 1


def _run_installed_copy() -> int:
    """Run this command from a site-packages directory. Its frames are below each script's, and must not count as user code."""
    weir = find_spec("weir")
    library = Path(weir.origin).parents[1] if weir and weir.origin else _PACKAGE.parents[1]
    with tempfile.TemporaryDirectory(prefix="scriptgen-") as temporary:
        copy = Path(temporary, "site-packages", "scriptgen")
        shutil.copytree(_PACKAGE, copy, ignore=shutil.ignore_patterns("__pycache__"))
        environment = {name: value for name, value in os.environ.items() if not name.startswith("WEIR_")}
        installed = [each for each in os.environ.get("PYTHONPATH", "").split(os.pathsep) if each.endswith("site-packages")]
        environment.update(_ENVIRONMENT, PYTHONPATH=os.pathsep.join([str(copy.parent), str(library), *installed]))
        return subprocess.run([sys.executable, copy / "__main__.py", *sys.argv[1:]], env=environment).returncode
