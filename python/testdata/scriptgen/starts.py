"""Run one start of a script in the role of its agents: write the plan, serve commits, and send the notice."""

import atexit
import contextlib
import gc
import importlib
import json
import multiprocessing
import os
import pkgutil
import shutil
import signal
import socket
import sys
import time
from collections.abc import Collection
from dataclasses import dataclass, field
from multiprocessing.process import BaseProcess
from pathlib import Path
from types import ModuleType

import weir.reproducible
from weir.reproducible import startup

from scriptgen.cases import Case, Fault
from scriptgen.habits import SECRET_VARIABLE

_SECRET = "not-a-real-key-5f1c9a7e"
_TIMEOUT_SECONDS = 180
_POLL_SECONDS = 0.01
_MODULES = {
    "accelerate": ["accelerate"],
    "trainer": ["transformers.trainer", "weir.reproducible.trainer"],
    "lightning": ["lightning", "weir.reproducible.lightning"],
}


def import_libraries(frameworks: Collection[str]) -> None:
    """Import what the scripts need, so that each fork of this process starts at once."""
    names = ["numpy.random", "pandas", "torch._dynamo", "torch.distributed.fsdp", "torch.utils.tensorboard", "torchmetrics"]
    names += [f"weir.reproducible.{each.name}" for each in pkgutil.iter_modules(weir.reproducible.__path__) if each.name not in _MODULES]
    for framework in sorted(frameworks):
        names += _MODULES.get(framework, [])
    for name in names:
        importlib.import_module(name)
    gc.freeze()  # A collection in a fork would copy all pages.


@dataclass
class Report:
    """What the agents know after a start."""

    directory: Path
    restored: bool  # It was given a checkpoint.
    interrupted: bool = False  # Its fault ended it.
    error: str = ""  # the end of the log, if it failed for another reason
    leaked: bool = False  # A checkpoint had the credential.
    weights: dict[tuple[int, int], str] = field(default_factory=dict)  # by rank and step
    lost: list[str] = field(default_factory=list)
    unknown: list[str] = field(default_factory=list)  # what the audit could not compare
    warnings: list[str] = field(default_factory=list)


class Start:
    """One start of the script in `root`, from the checkpoint in root/committed if there is one."""

    def __init__(
        self, case: Case, root: Path, name: str, fault: Fault | None = None, *, saves: bool = True, cautious: bool = False
    ) -> None:
        self._case = case
        self._root = root
        self._directory = root / name
        self._committed = root / "committed"
        self._fault = fault
        self._saves = saves
        self._cautious = cautious
        self._tasks = case.ranks if case.launcher == "gang" else 1  # Each has a work directory and a plan.
        self._is_forked = case.launcher not in ("torchrun", "spawn")
        self._report = Report(self._directory, restored=self._committed.exists())

    def run(self) -> Report:
        """Run the script until it ends, and leave no process behind."""
        self._prepare()
        port = _free_port()
        processes: list[BaseProcess] = []
        try:
            for rank in range(self._case.ranks if self._is_forked else 1):
                # Weir derives seeds from the name of the process.
                process = multiprocessing.get_context("fork").Process(target=self._execute, args=(rank, port), name="MainProcess")
                process.start()
                processes.append(process)
            problem = self._supervise(processes)
        finally:
            for process in processes:
                self._stop(process)
        log = (self._directory / "log").read_text(errors="replace")
        self._report.interrupted = "weir: injected fault" in log or (self._directory / "interrupted").exists()
        if problem and not self._report.interrupted:
            self._report.error = "\n".join([problem, *log.splitlines()[-12:]])
        self._read_journals()
        return self._report

    def _prepare(self) -> None:
        (self._directory / "commits").mkdir(parents=True)
        if self._report.restored:
            shutil.copytree(self._committed, self._directory / "checkpoints")
        else:
            (self._directory / "checkpoints").mkdir()
        for task in range(self._tasks):
            work, journal = self._directory / f"work-{task}", self._directory / f"journal-{task}"
            shutil.copytree(self._root / "code", work)
            plan = {
                "seed": self._case.seed,
                "directory": str(work),
                "numbering": 2,
                "secrets": [SECRET_VARIABLE],
                "cautious": self._cautious,
            }
            if self._fault and self._fault.point != "notice" and task == self._case.seed % self._tasks:
                plan["kills"] = {self._fault.point: self._fault.step}
            journal.mkdir()
            (journal / "plan.json").write_text(json.dumps(plan))

    def _environment(self, rank: int, port: int) -> dict[str, str]:
        task = rank % self._tasks
        variables = {
            SECRET_VARIABLE: _SECRET,
            "WEIR_JOURNAL": self._directory / f"journal-{task}",
            "WEIR_CHECKPOINTS": self._directory / "checkpoints",
            "WEIR_COMMITS": self._directory / "commits",
            "WEIR_INTERRUPTED": self._directory / "interrupted",
            "WEIR_METRICS": self._directory / f"metrics-{task}",
            "WEIR_CHECKPOINT_EVERY": self._case.interval if self._saves else "never",
            "MASTER_ADDR": "127.0.0.1",
            "MASTER_PORT": port,
        }
        if self._case.launcher in ("gang", "shared"):
            variables.update(RANK=rank, WORLD_SIZE=self._case.ranks, GROUP_RANK=task)
            variables.update(LOCAL_RANK=rank - task, LOCAL_WORLD_SIZE=self._case.ranks // self._tasks)
        return {name: str(value) for name, value in variables.items()}

    def _execute(self, rank: int, port: int) -> None:
        """Turn a fork of this process into a process of the command."""
        os.setpgid(0, 0)
        os.environ.update(self._environment(rank, port))
        os.chdir(self._directory / f"work-{rank % self._tasks}")
        with (self._directory / "log").open("a") as log:
            os.dup2(log.fileno(), 1)
            os.dup2(log.fileno(), 2)
        installed = str(self._root / "site-packages")
        if self._is_forked:
            sys.path[:0] = [str(Path.cwd()), installed]
            _run_as_main(Path.cwd() / "train.py", rank)
            return
        os.environ["PYTHONPATH"] = os.pathsep.join([str(Path(weir.__file__).with_name("startup")), installed, os.environ["PYTHONPATH"]])
        command = [sys.executable]
        if self._case.launcher == "torchrun":
            command += ["-m", "torch.distributed.run", f"--nproc-per-node={self._case.ranks}"]
            command += ["--master-addr=127.0.0.1", f"--master-port={port}"]
        os.execv(sys.executable, [*command, "train.py"])

    def _supervise(self, processes: list[BaseProcess]) -> str:
        """Wait until all processes have succeeded, or return what went wrong."""
        deadline = time.monotonic() + _TIMEOUT_SECONDS
        while time.monotonic() < deadline:
            codes = [process.exitcode for process in processes]
            if any(codes):
                return f"exit codes {codes}"
            if None not in codes:
                return ""
            self._serve_commit()
            time.sleep(_POLL_SECONDS)
        return f"timeout after {_TIMEOUT_SECONDS} seconds"

    def _serve_commit(self) -> None:
        requests = [self._directory / "commits" / str(rank) for rank in range(self._case.ranks)]
        if not all(request.exists() for request in requests):
            return
        shutil.rmtree(self._committed, ignore_errors=True)
        shutil.copytree(self._directory / "checkpoints", self._committed)
        if any(_SECRET.encode() in path.read_bytes() for path in self._committed.rglob("*") if path.is_file()):
            self._report.leaked = True
        # The script waits for the commit, so the notice always arrives at the same step.
        step = json.loads(requests[0].read_text())["step"]
        if self._fault and self._fault.point == "notice" and step >= self._fault.step:
            for journal in self._directory.glob("journal-*"):
                (journal / "notice").touch()
        for request in requests:
            request.unlink()

    def _stop(self, process: BaseProcess) -> None:
        if self._case.launcher == "torchrun":  # Its workers have their own process groups, so it must end them.
            process.terminate()
            process.join(40)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.kill()  # It may not have created its group yet.
        process.join()

    def _read_journals(self) -> None:
        for path in sorted(self._directory.glob("journal-*/*.journal")):
            for entry in map(json.loads, path.read_text().splitlines()):
                if "restore" in entry:
                    self._report.lost += entry["restore"]["lost"]
                    self._report.unknown += entry["restore"]["unknown"]
                elif "weights" in entry:
                    self._report.weights[int(path.stem), entry["step"]] = entry["weights"]
        for path in self._directory.glob("journal-*/warnings"):
            self._report.warnings += map(json.loads, path.read_text().splitlines())


def _free_port() -> int:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return listener.getsockname()[1]


def _run_as_main(script: Path, rank: int) -> None:
    """Do what a new interpreter with Weir's sitecustomize would do."""
    atexit._clear()
    if utilities := sys.modules.get("lightning.pytorch.utilities"):
        utilities.rank_zero_only.rank = rank  # Lightning reads it from the environment when it is imported.
    module = ModuleType("__main__")
    module.__file__ = str(script)
    sys.modules["__main__"] = sys.modules["__mp_main__"] = module
    sys.argv = [script.name]
    startup.install()
    exec(compile(script.read_bytes(), str(script), "exec"), vars(module))
    atexit._run_exitfuncs()
