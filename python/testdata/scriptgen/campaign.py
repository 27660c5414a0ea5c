"""Check many cases in parallel, and print the findings."""

import functools
import multiprocessing
import platform
import shutil
import time
from argparse import Namespace
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from importlib.metadata import version
from pathlib import Path
from textwrap import indent

from scriptgen import starts, verdicts
from scriptgen.cases import Case
from scriptgen.verdicts import EXPECTED, FATAL, Finding, Result


def run(cases: list[Case], directory: Path, flags: Namespace) -> bool:
    """Check the cases below a directory, and report whether any ran, and they meet the targets."""
    versions = [f"{name} {version(name)}" for name in ("torch", "transformers", "lightning", "accelerate")]
    print(f"seed {cases[0].seed}; Python {platform.python_version()}, {', '.join(versions)}", flush=True)
    starts.import_libraries({case.framework for case in cases})
    check = functools.partial(_check, directory=directory, flags=flags, deadline=time.monotonic() + 60 * flags.minutes)
    results = []
    with ProcessPoolExecutor(flags.jobs, multiprocessing.get_context("fork")) as pool:
        for result in filter(None, pool.map(check, cases)):
            results.append(result)
            if flags.verbose or result.findings - EXPECTED:
                _print(result)

    counts = Counter(finding for result in results for finding in result.findings)
    print(f"{len(results):5} scripts")
    print(f"{sum(result.case.ranks > 1 for result in results):5} on several ranks")
    print(f"{sum(not result.case.habits for result in results):5} stock scripts")
    for finding in Finding:
        print(f"{counts[finding]:5} {finding.value}")
    return bool(results) and verdicts.meets_targets(counts) and (not flags.strict or counts.keys() <= EXPECTED)


def _check(case: Case, directory: Path, flags: Namespace, deadline: float) -> Result | None:
    if time.monotonic() > deadline:
        return None
    root = directory / str(case.seed)
    result = verdicts.check(case, root)
    problems = (result.findings & FATAL) or (result.findings - EXPECTED)
    if problems and not flags.no_shrink:
        result.shrunk = verdicts.shrink(case, problems, root / "shrinking")
    if not flags.keep:
        shutil.rmtree(root)
    return result


def _print(result: Result) -> None:
    print(f"seed {result.case.seed}: {'; '.join(sorted(finding.value for finding in result.findings))}")
    lines = [*result.details, f"to reproduce: --case '{result.case.to_json()}'"]
    if result.shrunk:
        lines.append(f"shrunk: --case '{result.shrunk.to_json()}'")
    print(indent("\n".join(lines), "    "), flush=True)
