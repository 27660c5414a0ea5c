"""Compare the throughput of the fine-tuning examples with that of plain DistributedDataParallel, in two processes each.

    PYTHONPATH=python python3 cmd/weir/internal/bench/finetune.py [--steps N] [text] [images] [gpt]

It needs weir on the PATH, the examples' packages and an idle machine. Startup, the first steps and checkpoints are excluded.
"""

import argparse
import csv
import importlib
import os
import runpy
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import yaml

PROCESSES, WARM_UP = 2, 5


def copy_example(name: str, directory: Path) -> dict:
    """Copy an example and this script. Return its workflow, changed to use the packages of this interpreter."""
    shutil.copytree(Path(__file__).resolve().parents[2] / "examples" / f"finetune-{name}", directory)
    shutil.copy(__file__, directory / "measure.py")
    workflow = yaml.safe_load((directory / f"finetune-{name}.yaml").read_text())
    workflow.pop("outputs", None)
    workflow["steps"] = {name: step for name, step in workflow["steps"].items() if step["operator"] in ("command", "split", "train")}
    for section in workflow, *workflow["steps"].values():
        section.pop("python", None)
    return workflow


def submit(cluster, directory: Path, workflow: dict):
    (directory / "workflow.yaml").write_text(yaml.safe_dump(workflow, sort_keys=False))
    return cluster.submit(directory / "workflow.yaml", fresh=True).wait(quiet=True)


def reported(lines) -> float:
    return next(float(line.rpartition(" ")[2]) for line in lines if "records/s: " in line)


def without_weir(directory: Path, *arguments: str) -> float:
    """Run this script's baseline under torchrun, and return its records per second."""
    command = [sys.executable, "-m", "torch.distributed.run", "--standalone", "--local-addr=127.0.0.1", f"--nproc-per-node={PROCESSES}"]
    environment = os.environ | {"OMP_NUM_THREADS": "1", "GLOO_SOCKET_IFNAME": "lo"}
    done = subprocess.run([*command, "measure.py", *arguments], cwd=directory, env=environment, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(done.stderr)
    return reported(done.stdout.splitlines())


def compare_module(cluster, name: str, directory: Path, steps: int) -> tuple[float, float]:
    """Return the records per second of an example's train step, and of its module under DistributedDataParallel."""
    import pandas

    workflow = copy_example(name, directory)
    settings, (size,) = workflow["steps"]["train"]["with"], workflow["inputs"].values()
    per_step = PROCESSES * settings["batch"]
    size["default"] = (WARM_UP + steps + 1) * per_step * 5 // 4  # A fifth is held out.
    settings.update(epochs=1, replicas=PROCESSES, workers=PROCESSES)
    run = submit(cluster, directory, workflow)
    # The last step may have fewer records, and waits for the final checkpoint.
    points = cluster.call("GET", f"/runs/{run.id}/points", step="train", limit=10_000)["points"][WARM_UP - 1 : -1]
    first, last = (pandas.Timestamp(point["time"]) for point in (points[0], points[-1]))
    speed = (points[-1]["step"] - points[0]["step"]) * per_step / (last - first).total_seconds()
    generator = next(step for step in workflow["steps"].values() if step["operator"] == "command")["with"]["command"][1]
    subprocess.run([sys.executable, generator, str(size["default"]), "data"], cwd=directory, check=True)
    return speed, without_weir(directory, "module", str(steps))


def train_module(steps: int) -> None:
    """Train the module of the workflow in the current directory in an ordinary DistributedDataParallel loop."""
    import torch

    settings = yaml.safe_load(Path("workflow.yaml").read_text())["steps"]["train"]["with"]
    if (data := Path("data")).is_dir():
        column, records = "image", [(path.read_bytes(), path.parent.name) for path in sorted(data.glob("*/*"), key=lambda path: path.name)]
    else:
        (column, _), *records = csv.reader(data.read_text().splitlines())
    classes = sorted({label for _, label in records})
    torch.distributed.init_process_group("gloo")
    rank, batch = torch.distributed.get_rank(), settings["batch"]
    file, _, kind = settings["model"]["class"].partition(":")
    net = getattr(importlib.import_module(file), kind)(outputs=len(classes), **settings["model"]["arguments"]).train()
    ddp = torch.nn.parallel.DistributedDataParallel(net)
    optimizer = torch.optim.Adam([p for p in net.parameters() if p.requires_grad], settings["optimizer"]["learning_rate"])
    times = []
    for step in range(WARM_UP + steps):
        values, labels = zip(*records[(step * PROCESSES + rank) * batch :][:batch], strict=True)
        prepared = net.prepare({column: list(values)}, True)
        outputs = ddp(prepared) if torch.is_tensor(prepared) else ddp(**prepared)
        optimizer.zero_grad()
        torch.nn.functional.cross_entropy(getattr(outputs, "logits", outputs), torch.tensor([classes.index(x) for x in labels])).backward()
        optimizer.step()
        times.append(time.perf_counter())
    report(times, batch)
    torch.distributed.destroy_process_group()


def compare_gang(cluster, name: str, directory: Path, steps: int) -> tuple[float, float]:
    """Return the records per second of the example's Trainer as a gang with weir.ordered, and under torchrun."""
    workflow = copy_example(name, directory)
    settings = workflow["steps"]["train"]["with"]
    settings.update(command=["python3", "measure.py", "ordered", str(steps)], processes=PROCESSES)
    del settings["files"]
    baseline = without_weir(directory, "plain", str(steps))  # It downloads the model, with this process's network settings.
    cache = os.environ.get("HF_HOME", str(Path.home() / ".cache" / "huggingface"))
    settings["environment"] = settings.get("environment", {}) | {"HF_HOME": cache, "HF_HUB_OFFLINE": "1"}
    return reported(line.text for line in submit(cluster, directory, workflow).logs()), baseline


def run_trainer(steps: int, ordered: bool) -> None:
    """Run the example's script until its Trainer has finished, without checkpoints."""
    import transformers

    times = []

    class Timer(transformers.TrainerCallback):
        def on_step_end(self, args, state, control, **_):
            times.append(time.perf_counter())
            control.should_save = False

        def on_train_end(self, args, state, control, **_):
            report(times, args.per_device_train_batch_size)
            sys.exit()

    original = transformers.Trainer.__init__

    def timed(self, *args, callbacks, **kwargs):
        original(self, *args, callbacks=[*(callbacks if ordered else []), Timer()], **kwargs)

    transformers.Trainer.__init__ = timed
    sys.argv = ["finetune.py", "--steps", str(WARM_UP + steps)]
    runpy.run_path("finetune.py", run_name="__main__")


def report(times: list[float], batch: int) -> None:
    if os.environ["RANK"] == "0":
        print("records/s:", (len(times) - WARM_UP) * PROCESSES * batch / (times[-1] - times[WARM_UP - 1]), flush=True)


def main() -> None:
    import weir

    comparisons = {"text": compare_module, "images": compare_module, "gpt": compare_gang}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--steps", type=int, default=40, help="measured training steps")
    parser.add_argument("examples", nargs="*", default=list(comparisons))
    options = parser.parse_args()
    if unknown := set(options.examples) - set(comparisons):
        parser.error(f"unknown example {unknown.pop()}")
    os.environ["PYTHONPATH"] = str(Path(weir.__file__).resolve().parents[1])  # The baselines run in other directories.
    with weir.dev(quiet=True) as cluster, tempfile.TemporaryDirectory() as scratch:
        print("example  Weir, records/s  DDP, records/s  ratio")
        for name in options.examples:
            ours, theirs = comparisons[name](cluster, name, Path(scratch, name), options.steps)
            print(f"{name:7}  {ours:15.1f}  {theirs:14.1f}  {ours / theirs:5.2f}", flush=True)


if __name__ == "__main__":
    match sys.argv[1:2]:
        case ["module"]:
            train_module(int(sys.argv[2]))
        case ["ordered" | "plain" as kind]:
            run_trainer(int(sys.argv[2]), kind == "ordered")
        case _:
            main()
