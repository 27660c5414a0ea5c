"""Compare Weir's gradient-boosted trees, and the model that `weir init` chooses, with other libraries.

    PYTHONPATH=python python3 cmd/weir/internal/bench/trees.py speed [--repeat N] [FLIGHTS.parquet]
    PYTHONPATH=python python3 cmd/weir/internal/bench/trees.py tables [--splits N] [--only trees|init] [--cache FILE] TABLE...

It needs Linux, weir on the PATH, pandas, scikit-learn, LightGBM and, for tables, XGBoost and CatBoost. Every library uses
one thread. Weir's CPU time is that of the whole local cluster during the train step, including the coordinator and the agent.
`speed` also reports the share of the workers and parameter servers, and the medians of all repetitions.

A TABLE is FILE.csv:LABEL, which holds out a random fifth; FILE.csv:LABEL:time=COLUMN, which holds out the last fifth of
ever shorter histories; or FILE.csv:LABEL:entity=COLUMN, which holds out a fifth of the column's values. The other libraries
get the time as a number, and do not get the entity.

In `tables`, the column init is the model that the generated workflow deploys, scored on the deployment's predictions. The
column trees is the default trees with early stopping, refitted on all training rows. Every library follows `weir init` in
treating a label as classes or as a number.
"""

import argparse
import json
import os
import re
import subprocess
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

os.environ["OMP_NUM_THREADS"] = "1"

import lightgbm
import numpy
import pandas
import weir
import yaml
from sklearn import metrics


class CPU(NamedTuple):
    """CPU seconds."""

    cluster: float
    tasks: float  # The share of the workers and parameter servers, which are the descendants of the agent.


def cluster_cpu() -> CPU:
    """Return the CPU time of all descendants of this process, including those that have exited."""
    children: dict[int, list[int]] = {}
    own, reaped, agents = {}, {}, set()
    for path in Path("/proc").glob("[0-9]*"):
        try:
            fields = (path / "stat").read_text().rpartition(")")[2].split()
            arguments = (path / "cmdline").read_bytes().split(b"\0")
        except (FileNotFoundError, ProcessLookupError):
            return cluster_cpu()  # Its time has moved to its parent, which may have been read already.
        except PermissionError:
            continue
        pid = int(path.name)
        children.setdefault(int(fields[1]), []).append(pid)
        own[pid], reaped[pid] = sum(map(int, fields[11:13])), sum(map(int, fields[13:15]))
        if arguments[1:2] == [b"agent"]:
            agents.add(pid)

    def below(pid: int) -> list[int]:
        return [process for child in children.get(pid, []) for process in (child, *below(child))]

    def seconds_below(pid: int) -> float:
        return (reaped[pid] + sum(own[process] + reaped[process] for process in below(pid))) / os.sysconf("SC_CLK_TCK")

    return CPU(seconds_below(os.getpid()), sum(map(seconds_below, agents.intersection(below(os.getpid())))))


def train(cluster, directory: Path, split: dict, settings: dict):
    """Return a run that trains on train.* and evaluates on test.*, and the CPU time of its train step."""
    if "trees" in settings.get("model", {}):
        split = {"missing": "keep"} | split  # Otherwise adding the train step changes this default, and the split runs again.
    inputs = {name: {"type": "file", "default": split[name]} for name in ("data", "test")}
    steps = {"split": {"operator": "split", "with": split | {"data": "${inputs.data}", "test": "${inputs.test}"}}}

    def submit():
        workflow = {"apiVersion": "weir/v1", "kind": "Workflow", "name": "bench", "inputs": inputs, "steps": steps}
        (directory / "bench.yaml").write_text(yaml.safe_dump(workflow, sort_keys=False))
        return cluster.submit(directory / "bench.yaml").wait(quiet=True)

    submit()  # The step cache keeps each run from repeating the steps of the previous one.
    steps["train"] = {"operator": "train", "with": {"data": "${steps.split.train}", **settings}}
    start = cluster_cpu()
    submit()
    end = cluster_cpu()
    steps["evaluate"] = {"operator": "evaluate", "with": {"data": "${steps.split.test}", "model": "${steps.train.model}"}}
    return submit(), CPU(end.cluster - start.cluster, end.tasks - start.tasks)


def synthetic() -> pandas.DataFrame:
    random = numpy.random.default_rng(0)
    x = random.standard_normal((600_000, 50), dtype=numpy.float32)
    logit = x[:, :20] @ random.normal(0, 0.3, 20) + x[:, 0] * x[:, 1] + numpy.sin(2 * x[:, 2]) + (x[:, 3] > 0.5) * x[:, 4]
    return pandas.DataFrame(x).add_prefix("x").assign(y=(random.logistic(size=len(x)) < logit).astype("int32"))


def flights(path: str) -> pandas.DataFrame:
    table = pandas.read_parquet(path)
    at = table["date"].dt
    categories = {"origin": table["origin"], "destination": table["destination"], "hour": at.hour, "weekday": at.day_of_week}
    return pandas.DataFrame(categories).astype("category").assign(distance=table["distance"], y=(table["delay"] >= 15).astype("int32"))


def measure_speed(directory: Path, table: pandas.DataFrame, rows: int) -> dict[str, float]:
    """Train LightGBM and then Weir on the first rows of a table, and test both on the others."""
    x, y = table.drop(columns="y"), table["y"]
    start = time.process_time()
    booster = lightgbm.train({"objective": "binary", "num_threads": 1, "verbose": -1}, lightgbm.Dataset(x[:rows], y[:rows]), 100)
    peer = time.process_time() - start
    table[:rows].to_parquet(directory / "train.parquet", index=False, row_group_size=50_000)
    table[rows:].to_parquet(directory / "test.parquet", index=False, row_group_size=50_000)
    split = {"data": "train.parquet", "test": "test.parquet", "label": "y"}
    if categories := list(x.select_dtypes("category")):
        split["categories"] = categories
    trees = {"rounds": 100, "leaves": 31, "learning_rate": 0.1, "min_leaf_rows": 20, "feature_fraction": 1, "row_fraction": 1}
    with weir.dev(quiet=True) as cluster:  # A new cluster has an empty step cache.
        run, cpu = train(cluster, directory, split, {"model": {"trees": trees}, "workers": 1})
        return {
            "LightGBM s": peer,
            "workers+servers s": cpu.tasks,
            "ratio": cpu.tasks / peer,
            "cluster s": cpu.cluster,
            "LightGBM AUC": metrics.roc_auc_score(y[rows:], booster.predict(x[rows:])),
            "Weir AUC": run["evaluate.auc"],
        }


def speed(directory: Path, options: argparse.Namespace) -> None:
    tables = {"synthetic": (synthetic(), 500_000)} | ({"flights": (flights(options.flights), 2_700_000)} if options.flights else {})
    for name, (table, rows) in tables.items():
        results = pandas.DataFrame([measure_speed(directory, table, rows) for _ in range(options.repeat)])
        results.loc["median"] = results.median()
        results = results.round({column: 4 if column.endswith("AUC") else 2 for column in results})
        print(results.rename_axis(columns=name).to_string(), flush=True)


def peers(table: pandas.DataFrame, label: str, rows: int, classify: bool) -> dict[str, tuple[float, float]]:
    """Return the test error and the CPU seconds of each library with its defaults."""
    import catboost
    import xgboost

    x, y = table.drop(columns=label), table[label]
    x.columns = [f"x{i}" for i in range(x.shape[1])]  # LightGBM rejects some characters.
    categories = [name for name in x if not pandas.api.types.is_numeric_dtype(x[name])]
    x = x.assign(**{name: pandas.Categorical(pandas.factorize(x[name], use_na_sentinel=False)[0]) for name in categories})
    y = pandas.factorize(y)[0] if classify else y.to_numpy()
    kind, results = "Classifier" if classify else "Regressor", {}
    for name, model in {
        "CatBoost": getattr(catboost, f"CatBoost{kind}")(cat_features=categories, thread_count=1, verbose=0, allow_writing_files=False),
        "LightGBM": getattr(lightgbm, f"LGBM{kind}")(n_jobs=1, verbose=-1),
        "XGBoost": getattr(xgboost, f"XGB{kind}")(n_jobs=1, enable_categorical=True),
    }.items():
        start = time.process_time()
        model.fit(x[:rows], y[:rows])
        seconds = time.process_time() - start
        if classify:
            results[name] = metrics.log_loss(y[rows:], model.predict_proba(x[rows:]), labels=numpy.unique(y)), seconds
        else:
            results[name] = metrics.root_mean_squared_error(y[rows:], model.predict(x[rows:])), seconds
    return results


class Split(NamedTuple):
    """A table whose first rows are the training set, and the same table as the other libraries get it."""

    table: pandas.DataFrame
    rows: int
    for_peers: pandas.DataFrame


def split_table(whole: pandas.DataFrame, by: str, seed: int) -> Split:
    kind, _, column = by.partition("=")
    random = numpy.random.default_rng(seed)
    if kind == "time":
        times = whole[column] if pandas.api.types.is_numeric_dtype(whole[column]) else pandas.to_datetime(whole[column]).astype("int64")
        order = times.to_numpy().argsort(kind="stable")[: int(len(whole) * 0.85**seed)]
        return Split(whole.iloc[order], len(order) * 4 // 5, whole.assign(**{column: times}).iloc[order])
    if kind == "entity":
        entities = random.permutation(whole[column].unique())
        is_test = whole[column].isin(entities[len(entities) * 4 // 5 :])
        table = pandas.concat([whole[~is_test], whole[is_test]])
        return Split(table, int((~is_test).sum()), table.drop(columns=column))
    table = whole.iloc[random.permutation(len(whole))]
    return Split(table, len(table) * 4 // 5, table)


def run_weir(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    done = subprocess.run(["weir", *arguments], capture_output=True, text=True, check=False)
    if done.returncode:
        raise ValueError(done.stderr.strip() or f"weir {arguments[0]} exited with code {done.returncode}")
    return done


def deployed_error(cluster, directory: Path, test: pandas.DataFrame, label: str, classify: bool) -> float:
    """Run the generated workflow, and return the error of its deployment on the test rows."""
    run = json.loads(run_weir("submit", directory / "workflow.yaml", "--watch", "-o", "json").stdout)
    if (state := run["steps"][-1]["state"]) != "succeeded":
        raise ValueError(f"the deploy step is {state}")
    predicted = cluster.predict(run["workflow"], test.drop(columns=label))
    if not classify:
        return float(metrics.root_mean_squared_error(test[label], predicted["prediction"]))
    classes = cluster.call("GET", f"/models/{run['workflow']}/signature")["classes"]
    truth = [classes.index(str(value)) for value in test[label]]
    probabilities = numpy.asarray(predicted["probabilities"], dtype=float)
    return float(metrics.log_loss(truth, probabilities / probabilities.sum(axis=1, keepdims=True), labels=range(len(classes))))


def initialize(directory: Path, label: str, compare: bool) -> tuple[dict, str, float]:
    """Run `weir init` on train.csv, and return the steps of its workflow, the model that it chose, and the seconds."""
    start = time.monotonic()
    done = run_weir("init", directory, "--data", directory / "train.csv", "--label", label, *([] if compare else ["--no-trial"]))
    choice = next((" ".join(line.split()) for line in done.stdout.splitlines() if line.endswith("(chosen)")), "")
    if re.search(r"rough estimate|exceed\s+the\s+leaderboard|may\s+be\s+too\s+good", done.stdout + done.stderr):
        choice += ", with a warning"
    return yaml.safe_load((directory / "workflow.yaml").read_text())["steps"], choice, time.monotonic() - start


def compare(cluster, directory: Path, data: Split, label: str, only: str, cached: dict) -> tuple[dict, str]:
    """Return the test error and the seconds of each model, and the choice of `weir init`."""
    table, rows, for_peers = data
    table[:rows].to_csv(directory / "train.csv", index=False)
    table[rows:].to_csv(directory / "test.csv", index=False)
    steps, choice, seconds = initialize(directory, label, compare=only != "trees")
    split = {name: value for name, value in steps["split"]["with"].items() if not name.startswith("holdout")}
    split |= {"data": "train.csv", "test": "test.csv"}
    classify = split.get("predict") != "number"

    def error(run) -> float:
        if run["evaluate.records"] != len(table) - rows:
            raise ValueError(f"Weir scored {run['evaluate.records']} of {len(table) - rows} test rows")
        return run["evaluate.log_loss" if classify else "evaluate.rmse"]

    if not cached:
        cached |= peers(for_peers, label, rows, classify)
    results = dict(cached)
    if only != "trees":
        start = time.monotonic()
        results["init"] = deployed_error(cluster, directory, table[rows:], label, classify), seconds + time.monotonic() - start
        choice = f"test {results['init'][0]:.4g}, {choice}"
    if only != "init":
        run, first = train(
            cluster, directory, split | {"validation": 0.1}, {"model": {"trees": {}}, "validation": "${steps.split.validation}"}
        )
        split.pop("validation", None)
        run, second = train(cluster, directory, split, {"model": {"trees": {"rounds": max(1, run["train.best"] * 11 // 10)}}})
        results["trees"] = error(run), first.cluster + second.cluster
    return results, choice


def tables(directory: Path, options: argparse.Namespace) -> None:
    cluster = weir.dev()
    cache = json.loads(options.cache.read_text()) if options.cache and options.cache.exists() else {}
    ratios, seconds, failures = [], [], 0
    print("Test error relative to CatBoost's (log loss or RMSE), and seconds: wall clock for init with its run, otherwise CPU")
    for path, label, *by in (argument.split(":") for argument in options.tables):
        whole = pandas.read_csv(path).dropna(subset=label)
        for seed in range(options.splits):
            key, table = f"{Path(path).stem}:{label}/{seed}", split_table(whole, "".join(by), seed)
            try:
                workspace = Path(tempfile.mkdtemp(dir=directory))  # It names the deployment.
                results, choice = compare(cluster, workspace, table, label, options.only, cache.setdefault(key, {}))
            except (ValueError, weir.Refused, weir.RunFailed) as error:
                print(f"{key:36} FAILED: {error}", flush=True)
                failures += 1
                continue
            if options.cache:
                options.cache.write_text(json.dumps(cache))
            ratios.append({name: error / results["CatBoost"][0] for name, (error, _) in results.items()})
            seconds.append({name: spent for name, (_, spent) in results.items()})
            print(f"{key:36}", *(f"{name} {ratios[-1][name] - 1:+6.1%} {seconds[-1][name]:4.1f} " for name in results), choice, flush=True)
    summary = {"geometric mean, %": 100 * numpy.expm1(numpy.log(pandas.DataFrame(ratios)).mean())}
    summary |= {"seconds per split": pandas.DataFrame(seconds).sum() / options.splits, "longest": pandas.DataFrame(seconds).max()}
    print(pandas.DataFrame(summary).round(2))
    if failures:
        raise SystemExit(f"{failures} splits failed, and are missing from the summary")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(required=True)
    command = commands.add_parser("speed")
    command.add_argument("flights", nargs="?", help="flights-3m.parquet; see examples/flights")
    command.add_argument("--repeat", type=int, default=1, metavar="N", help="number of measurements of each table")
    command.set_defaults(measure=speed)
    command = commands.add_parser("tables")
    command.add_argument("tables", nargs="+", metavar="TABLE")
    command.add_argument("--splits", type=int, default=3)
    command.add_argument("--only", choices=["trees", "init"], default="")
    command.add_argument("--cache", type=Path, help="file that keeps the peers' results between runs")
    command.set_defaults(measure=tables)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        options.measure(Path(directory), options)


if __name__ == "__main__":
    main()
