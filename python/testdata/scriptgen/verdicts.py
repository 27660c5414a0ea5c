"""Run a case with and without its faults, and compare Weir's verdict with the files."""

import enum
import re
import shutil
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

from scriptgen import cases, outputs, scripts
from scriptgen.cases import Case
from scriptgen.habits import HABITS
from scriptgen.starts import Report, Start

_MAX_FALSE_ALARMS = 0.05  # as a share of the correct restores
_SAVE_TOTAL_LIMIT = 2  # as in templates.TRAINER
_HOLDER = re.compile(r"\b(experiment|callback|hooks|trainer|module)$")  # as in scripts.py


class Finding(enum.Enum):
    """A row of the summary. A script can count in several."""

    EQUAL = "verified and equal"
    NAMED = "correctly named"
    REPLAY = "differing replay"
    UNKNOWN = "correctly named as unknown"
    CAUTIOUS = "needed a cautious restore"
    FALSE_ALARM = "false alarms"
    STOCK_ALARM = "alarms in stock scripts"
    WRONG = "verified wrongly"
    FAILED = "failed by a restore"
    NOT_RESUMED = "expected to resume but did not"
    UNNAMED = "lost without the expected path"
    NO_CHECKPOINT = "got no checkpoint"
    WARNING = "unexpected warning"
    LEAK = "credential in a checkpoint"
    BROKEN = "failed without a restore"
    UNROTATED = "kept more checkpoints than save_total_limit"


EXPECTED = {Finding.EQUAL, Finding.NAMED, Finding.UNKNOWN, Finding.REPLAY, Finding.CAUTIOUS}
TOLERATED = {Finding.FALSE_ALARM, Finding.WARNING}  # in a few scripts
FATAL = set(Finding) - EXPECTED - TOLERATED  # A new finding is fatal until it is listed above.


@dataclass
class Result:
    case: Case
    findings: set[Finding] = field(default_factory=set)
    details: list[str] = field(default_factory=list)
    shrunk: Case | None = None


def check(case: Case, root: Path) -> Result:
    """Run a case in a directory, which it replaces."""
    shutil.rmtree(root, ignore_errors=True)
    scripts.write(case, root)
    undisturbed = Start(case, root, "undisturbed", saves=False).run()
    if undisturbed.error:
        return Result(case, {Finding.BROKEN}, [undisturbed.error])
    reports = _run_with_faults(case, root)
    last = reports[-1]
    differences = {} if last.error else outputs.differences(undisturbed.directory, last.directory)
    result = judge(case, reports, differences)
    if any(len(list(work.glob("out/trainer/checkpoint-*"))) > _SAVE_TOTAL_LIMIT for work in last.directory.glob("work-*")):
        result.findings.add(Finding.UNROTATED)
    return result


def _run_with_faults(case: Case, root: Path) -> list[Report]:
    """Start a script until it ends. Unlike on a cluster, an incomplete restore continues, which shows whether it mattered."""
    faults = cases.faults(case)
    reports: list[Report] = []
    cautious = False
    while True:
        report = Start(case, root, f"start-{len(reports) + 1}", faults[0] if faults else None, cautious=cautious).run()
        reports.append(report)
        if report.interrupted and faults:
            faults.pop(0)
        elif report.error and report.restored and not report.lost and not cautious:
            cautious = True
        else:
            return reports


def judge(case: Case, reports: list[Report], differences: dict[str, str]) -> Result:
    """Classify the starts of a case, given the files that differ from those of the undisturbed run."""
    habits = [HABITS[name] for name in case.habits]
    unsavable = [habit.unsavable for habit in habits if habit.unsavable and (case.origin == "installed" or not habit.unless_installed)]
    should_resume = not unsavable
    lost = sorted({path for report in reports for path in report.lost})
    unknown = sorted({path for report in reports for path in report.unknown})
    warnings = sorted({text for report in reports for text in report.warnings})
    last = reports[-1]

    findings = set()
    if last.error and not lost:  # After a named loss, the cluster would start over.
        findings.add(Finding.FAILED if last.restored else Finding.BROKEN)
    elif not last.restored and cases.faults(case):
        findings.add(Finding.NO_CHECKPOINT)
    elif lost or unknown or _replay_differs(reports):
        is_damaged = bool(differences or last.error)
        if not is_damaged and not unsavable:
            findings.add(Finding.FALSE_ALARM)
        else:
            findings.add(Finding.NAMED if lost else Finding.UNKNOWN if unknown else Finding.REPLAY)
        if is_damaged and should_resume:
            findings.add(Finding.NOT_RESUMED)
        if unsavable and not _names_any(unsavable, lost, unknown, case):
            findings.add(Finding.UNNAMED)
        if not habits:
            findings.add(Finding.STOCK_ALARM)
    elif not differences:
        findings.add(Finding.EQUAL)
    else:
        findings.add(Finding.WRONG)

    if any(report.error for report in reports[:-1]):
        findings.add(Finding.CAUTIOUS)
    if any(report.leaked for report in reports):
        findings.add(Finding.LEAK)
    # This run is the test of a new version of a library.
    if should_resume and any("is not tested with" not in text for text in warnings):
        findings.add(Finding.WARNING)

    details = [f"lost: {path}" for path in lost[:8]] + [f"unknown: {path}" for path in unknown[:8]]
    details += [f"warning: {text}" for text in warnings]
    details += [f"{name}: {difference}" for name, difference in list(differences.items())[:6]]
    details += [f"{report.directory.name}: {report.error}" for report in reports if report.error]
    return Result(case, findings, details)


def _names_any(patterns: list[str], lost: list[str], unknown: list[str], case: Case) -> bool:
    """Report whether the audit has named an unsavable value. For several unknown attributes, it names the object that holds them."""
    has_several = len(patterns) > 1 or "|" in patterns[0]
    if has_several and case.home in ("attribute", "callback") and any(_HOLDER.search(path) for path in unknown):
        return True
    return any(re.search(pattern, path) for pattern in patterns for path in lost + unknown)


def _replay_differs(reports: list[Report]) -> bool:
    recorded: dict[tuple[int, int], str] = {}
    for report in reports:
        for key, weights in report.weights.items():
            if recorded.setdefault(key, weights) != weights:
                return True
    return False


def shrink(case: Case, findings: set[Finding], root: Path) -> Case:
    """Return a simplest form of a case that still has the findings."""
    for candidate in cases.simpler(case):
        if findings <= check(candidate, root).findings:
            return shrink(candidate, findings, root)
    return case


def meets_targets(counts: Counter[Finding]) -> bool:
    """Report whether some script has run, no finding is fatal, and needless alarms and warnings are rare enough."""
    correct_restores = counts[Finding.EQUAL] + counts[Finding.FALSE_ALARM]
    has_few_alarms = all(counts[finding] <= _MAX_FALSE_ALARMS * correct_restores for finding in TOLERATED)
    return counts.total() > 0 and has_few_alarms and not any(counts[finding] for finding in FATAL)
