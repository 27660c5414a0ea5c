"""Uses submitit as on a Slurm cluster with the nodes m1 and m2. Runs in an empty directory."""

import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import submitit
from submitit.core.utils import FailedJobError
from submitit.helpers import DelayedSubmission


def wait_for(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 300
    while not condition():
        if time.monotonic() > deadline:
            logs = "\n".join(f"{path}:\n{path.read_text()}" for path in sorted(Path("logs").glob("*_log.*")))
            raise TimeoutError(logs)
        time.sleep(0.05)


class Training:
    """Works until it is interrupted, and returns its progress when it is resumed."""

    def __init__(self, name: str) -> None:
        self.name, self.progress = name, 0

    def __call__(self) -> int:
        print(f"starts at {self.progress}", flush=True)
        if self.progress == 0:
            self.progress = 7
            Path(f"{self.name}.running").touch()
            time.sleep(600)
        return self.progress

    def checkpoint(self) -> DelayedSubmission:
        Path(f"{self.name}.saving").touch()
        wait_for(Path(f"{self.name}.continue").exists)
        return DelayedSubmission(self)


def executor(**parameters: Any) -> submitit.AutoExecutor:
    result = submitit.AutoExecutor(folder="logs")
    assert result.cluster == "slurm", result.cluster
    result.update_parameters(mem_gb=0.5, **parameters)
    return result


def result_of(job: submitit.Job[Any]) -> Any:
    wait_for(job.paths.result_pickle.exists)
    return job.result()


def check_resumed(job: submitit.Job[Any], cause: str) -> None:
    assert result_of(job) == 7
    wait_for(lambda: job.get_info(mode="force").get("State") == "COMPLETED")  # The logs may lag behind the result until then.
    stdout, stderr = job.stdout() or "", job.stderr() or ""
    assert "starts at 0" in stdout and "starts at 7" in stdout and f"Requeued job {job.job_id}" in stdout, stdout
    assert f"this job is {cause}" in stderr and "Traceback" not in stderr, stderr


def set_limit(job: submitit.Job[Any], minutes: int) -> None:
    subprocess.run(["scontrol", "update", f"JobId={job.job_id}", f"TimeLimit={minutes}"], check=True)


def main() -> None:
    low = {"requeue": True, "exclusive": True, "nodelist": "m2"}
    preempted = executor(timeout_min=60, slurm_qos="low", slurm_additional_parameters=low).submit(Training("preempted"))
    plain = executor(timeout_min=10, slurm_partition="gpu")
    limited = plain.submit(Training("limited"))
    powers = plain.map_array(pow, [2, 3], [5, 2])
    failing = plain.submit(int, "seven")

    # Once the job handles signals, lower its time limit to trigger the warning signal. Then restore the limit for the
    # requeued job.
    wait_for(Path("limited.running").exists)
    set_limit(limited, 1)
    wait_for(Path("limited.saving").exists)
    set_limit(limited, 10)
    Path("limited.continue").touch()

    wait_for(Path("preempted.running").exists)
    Path("preempted.continue").touch()
    urgent = executor(timeout_min=10, slurm_qos="high", slurm_additional_parameters={"nodelist": "m2"}).submit(abs, -3)

    assert [result_of(job) for job in [*powers, urgent]] == [32, 9, 3]
    try:
        result_of(failing)
    except FailedJobError as error:
        assert "invalid literal for int()" in str(error), error
    else:
        raise AssertionError("the exception of a job is not reported")
    check_resumed(limited, "timed-out")
    check_resumed(preempted, "preempted")


if __name__ == "__main__":
    main()
