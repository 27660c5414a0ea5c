"""Runs the same random sequences of MlflowClient calls against Weir and MLflow's SQL store, and compares every result.

Usage: differential.py FIRST_SEED SEQUENCES CALLS, with MLFLOW_TRACKING_URI set to a cluster. Each comment that begins
with "Documented" marks a difference that docs/guides/mlflow.md lists.
"""

import contextlib
import io
import logging
import math
import os
import random
import sys
import tempfile
import time
import uuid
import warnings
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import mlflow
from mlflow import MlflowClient
from mlflow.entities import Dataset, DatasetInput, InputTag, LoggedModel, Metric, Param, Run, RunTag, ViewType
from mlflow.entities.model_registry import ModelVersion, RegisteredModel
from mlflow.exceptions import MlflowException

METRICS = ["loss", "val.loss", "val/auc", "top 1"]
PARAMS = ["version", "opt.version", "lr", "a b"]
TAGS = ["team", "my.team", "mlflow.note.content"]
STRINGS = ["1.1", "1.10", "10", "9", "1e1", "true", "True", "null", "ads", "Ads", "a_b", "a%b", "größe", '{"a": 1}', "x" * 1500]
PATTERNS = ["1%", "%0", "1._", "a%", "A%", "%", "a_b", "%x", "%e%"]
NUMBERS = [0.0, 0.25, 0.5, 1.0, -3.0, 1e-9]
STAGES = ["Staging", "Production", "production", "Archived", "None", "Testing"]
STATUSES = ["RUNNING", "SCHEDULED", "FINISHED", "FAILED", "KILLED"]
ALIASES = ["champion", "next-1", "champion", "latest", "no good"]
VIEWS = [ViewType.ACTIVE_ONLY, ViewType.ALL, ViewType.ALL, ViewType.DELETED_ONLY]
PARENT = "mlflow.parentRunId"
# Documented: where MLflow has no specific error code, Weir has one.
UNSPECIFIC = {"INTERNAL_ERROR", "BAD_REQUEST"}
MISSING = {"<no experiment>": "987654321", "<no run>": "0123456789abcdef" * 2, "<no model>": "m-" + "0123456789abcdef" * 2}


@dataclass
class Failure:
    code: str
    message: str = field(compare=False)


@dataclass
class Store:
    """A client, and the ids that it uses for placeholders such as <run 3>."""

    client: MlflowClient
    ids: dict[str, str] = field(default_factory=lambda: dict(MISSING))
    token: str = ""

    def resolve(self, value: Any) -> Any:
        if isinstance(value, str) and "<" in value:
            for placeholder, actual in (self.ids | {"<token>": self.token}).items():
                value = value.replace(placeholder, actual)
        elif isinstance(value, list):
            return [self.resolve(item) for item in value]
        elif isinstance(value, dict):
            return {key: self.resolve(item) for key, item in value.items()}
        return value

    def normalize(self, value: Any, key: str = "") -> Any:
        """Returns a result as comparable data, with placeholders for IDs and without server-side timestamps."""
        if isinstance(value, str):
            for placeholder, actual in self.ids.items():
                if value == actual if key == "experiment_id" else len(actual) > 20:
                    value = value.replace(actual, placeholder)
            return value or None  # HTTP has an empty string where SQL has NULL.
        if isinstance(value, float) and math.isnan(value):
            return "NaN"
        if isinstance(value, int) and not isinstance(value, bool):
            return str(value)  # HTTP has versions as strings.
        if isinstance(value, list | tuple):
            return [self.normalize(item) for item in value]
        if isinstance(value, dict):
            return {key: self.normalize(item, key) for key, item in value.items()}
        return value if value is None or isinstance(value, bool | float) else self.normalize(fields(value))

    def call(self, method: str, arguments: list[Any], options: dict[str, Any]) -> Any:
        try:
            with contextlib.redirect_stdout(io.StringIO()), contextlib.redirect_stderr(io.StringIO()):
                return getattr(self.client, method)(*self.resolve(arguments), **self.resolve(options))
        except MlflowException as error:
            return Failure(error.error_code, error.message[:200])


def pick(entity: Any, names: str) -> dict[str, Any]:
    return {name: getattr(entity, name) for name in names.split()}


def fields(entity: Any) -> dict[str, Any]:
    if isinstance(entity, Run):
        # Documented: mlflow.user is the authenticated user.
        tags = {key: value for key, value in entity.data.tags.items() if key != "mlflow.user"}
        inputs = sorted((i.dataset.name, i.dataset.digest, [(t.key, t.value) for t in i.tags]) for i in entity.inputs.dataset_inputs)
        info = pick(entity.info, "run_id run_name experiment_id status start_time end_time lifecycle_stage")
        return info | pick(entity.data, "metrics params") | {"tags": tags, "inputs": inputs}
    if isinstance(entity, ModelVersion):
        # Documented: searches also return aliases, so the calls below compare them separately.
        return pick(entity, "name version current_stage description source run_id run_link status tags")
    if isinstance(entity, RegisteredModel):
        latest = sorted(entity.latest_versions or [], key=lambda version: int(version.version))
        return pick(entity, "name description tags aliases") | {"latest": latest}
    if isinstance(entity, LoggedModel):
        # Documented: a logged model has the last value of each metric on each dataset.
        metrics = {f"{m.key} {m.dataset_name or None}": m.value for m in sorted(entity.metrics or [], key=lambda m: m.timestamp)}
        return pick(entity, "model_id experiment_id name model_type source_run_id tags params") | {
            "status": str(entity.status),
            "": metrics,
        }
    if isinstance(entity, Metric):
        return pick(entity, "key value timestamp step")
    if isinstance(entity, mlflow.entities.FileInfo):
        return pick(entity, "path is_dir") | {"size": entity.file_size or None}
    if isinstance(entity, mlflow.entities.Experiment):
        return pick(entity, "experiment_id name lifecycle_stage tags")
    raise TypeError(type(entity))


class DifferenceError(Exception):
    pass


class Sequence:
    """Each method whose name begins with "do_" makes random calls of one kind."""

    def __init__(self, seed: int, reference: MlflowClient, weir: MlflowClient, counts: Counter[str]) -> None:
        self.random, self.counts = random.Random(seed), counts
        self.stores = Store(reference), Store(weir)
        self.prefix, self.serial = f"d{uuid.uuid4().hex[:8]}-", 0
        self.created: dict[str, list[str]] = {"experiment": [], "run": [], "model": []}
        self.registered: list[str] = []
        self.sources: list[tuple[str, str]] = []
        self.logged_models: dict[str, list[str]] = {}  # by experiment
        self.trace: list[str] = []
        self.last: list[Any] = []

    def call_both(self, method: str, *arguments: Any, creates: str = "", view: Callable[[Any], Any] = lambda x: x, **options: Any) -> Any:
        """Calls both stores, and returns the common result, or None after an error."""
        self.trace.append(f"{method}{arguments} {options or ''}"[:400])
        time.sleep(0.001)  # Sorting by time needs distinct milliseconds.
        results = [store.call(method, list(arguments), options) for store in self.stores]
        failed = [isinstance(result, Failure) for result in results]
        self.counts["calls"] += 1
        if any(failed):
            self.counts["errors"] += 1
            if all(failed) and (results[0] == results[1] or results[0].code in UNSPECIFIC):
                return None
            raise DifferenceError(f"MLflow: {results[0]}\nWeir:   {results[1]}")
        if creates:
            self.created[creates].append(f"<{creates} {len(self.created[creates])}>")
            for store, result in zip(self.stores, results, strict=True):
                store.ids[self.created[creates][-1]] = result.info.run_id if creates == "run" else getattr(result, "model_id", result)
        expected, got = (store.normalize(view(result), f"{creates}_id") for store, result in zip(self.stores, results, strict=True))
        if expected != got:
            raise DifferenceError(f"MLflow: {expected}\nWeir:   {got}".replace("x" * 1500, "x…"))
        self.counts["lists with several items"] += isinstance(got, list) and len(got) > 2
        self.last = results
        return got if got is not None else True

    def pages(self, method: str, *arguments: Any, **options: Any) -> None:
        """Compares all pages of a search."""
        # Documented: only run searches have a maximum page size.
        options["max_results"] = 10**6 if method == "search_runs" and self.chance(0.02) else self.choose([2, 3, 100, 100])
        while (
            self.call_both(method, *arguments, view=lambda page: [bool(page.token), *page] if page else [], **options)
            and self.last[0].token
        ):
            for store, page in zip(self.stores, self.last, strict=True):
                store.token = page.token.decode() if isinstance(page.token, bytes) else page.token
            options["page_token"] = "<token>"

    def choose(self, choices: Any) -> Any:
        return self.random.choice(choices)

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def some(self, make: Callable[[], Any], limit: int) -> list[Any]:
        return [make() for _ in range(self.random.randint(0, limit))]

    def existing(self, kind: str) -> str:
        return self.choose(self.created[kind]) if self.created[kind] and self.chance(0.96) else f"<no {kind}>"

    def number(self) -> int:
        self.serial += 1
        return self.serial

    def new_name(self) -> str:
        # Documented: a former name of an experiment stays reserved, and version numbers are never reused.
        return f"{self.prefix}{self.choose('abAB')}{self.number()}"

    def tags(self) -> dict[str, str]:
        return dict(self.some(lambda: (self.choose(TAGS), self.choose(STRINGS)), 2))

    def key(self, keys: list[str]) -> str:
        return self.choose(keys) if self.chance(0.97) else ""

    def string_condition(self, name: str, values: list[str] = STRINGS, null: bool = False) -> str:
        operator = self.choose(["=", "!=", "!=", "LIKE", "ILIKE", *(["IS NULL", "IS NOT NULL"] if null else [])])
        if "NULL" in operator:
            return f"{name} {operator}"
        return f"{name} {operator} '{self.choose(PATTERNS if 'LIKE' in operator else values)}'"

    def number_condition(self, name: str, values: list[Any]) -> str:
        return f"{name} {self.choose(['=', '!=', '<', '<=', '>', '>='])} {self.choose(values)}"

    def order(self, names: list[str]) -> list[str]:
        return [name + self.choose(["", " ASC", " DESC"]) for name in self.random.sample(names, self.random.randint(0, 2))]

    def prefix_filter(self, *conditions: str) -> str:
        return " AND ".join([f"name LIKE '{self.prefix}%'", *conditions])

    def do_create_experiment(self) -> None:
        name = self.choose([self.new_name(), self.new_name(), f"{self.prefix}same", " "])
        if len(self.created["experiment"]) < 3:
            self.call_both("create_experiment", name, tags=self.tags(), creates="experiment")

    def do_change_experiment(self) -> None:
        experiment = self.existing("experiment") if self.chance(0.95) else "a name"
        match self.random.randrange(8):
            case 0:
                # Documented: the logged models of a deleted experiment stay available.
                for model in self.logged_models.pop(experiment, []):
                    self.delete_logged_model(model)
                self.call_both("delete_experiment", experiment)
            case 1 | 2 | 3:
                self.call_both("restore_experiment", experiment)
            case 4:
                if (self.call_both("get_experiment", experiment) or {}).get("name") != f"{self.prefix}same":
                    self.call_both("rename_experiment", experiment, self.new_name())
            case 5:
                self.call_both("delete_experiment_tag", experiment, self.choose(TAGS))
            case _:
                self.call_both("set_experiment_tag", experiment, self.key(TAGS), self.choose(STRINGS))
        if found := self.call_both("get_experiment", experiment):
            self.call_both("get_experiment_by_name", self.choose([found["name"], found["name"].upper()]))

    def do_search_experiments(self) -> None:
        conditions = self.some(
            lambda: self.choose([self.string_condition(f"tags.`{self.choose(TAGS)}`", null=True), "name LIKE '%-a%'"]), 1
        )
        order = self.order(["name", "creation_time", "last_update_time"])
        self.pages("search_experiments", self.choose(VIEWS), filter_string=self.prefix_filter(*conditions), order_by=order)

    def do_create_run(self) -> None:
        tags, name = self.tags(), self.choose(STRINGS[:-1])  # Documented: a run without a name is named by its number.
        if self.chance(0.2):
            tags["mlflow.runName"] = self.choose([name, name, "other"])
        if self.chance(0.3):
            tags[PARENT] = self.existing("run")
        start = 1000 * self.random.randint(1, 9) + self.number()  # MLflow orders equal times by the random id.
        self.call_both("create_run", self.existing("experiment"), start, tags, name, creates="run")

    def metric(self) -> Metric:
        value, when = self.choose(NUMBERS), self.random.randint(1, 3)
        if self.chance(0.15):  # MLflow orders NaN like zero among values with the same time and step.
            value, when = math.nan, self.choose([0, 4])
        return Metric(self.key(METRICS), value, when, self.random.randint(-1, 2))

    def do_log(self) -> None:
        run = self.existing("run")
        match self.random.randrange(4):
            case 0:
                metric = self.metric()
                self.call_both("log_metric", run, metric.key, metric.value, metric.timestamp, metric.step)
            case 1:
                self.call_both("log_param", run, self.key(PARAMS), self.choose([*STRINGS, ""]))
            case _:
                params = [Param(key, self.choose(STRINGS)) for key in self.random.sample(PARAMS, self.random.randint(0, 2))]
                self.call_both("log_batch", run, self.some(self.metric, 4), params, [RunTag(*tag) for tag in self.tags().items()])

    def do_change_run(self) -> None:
        run = self.existing("run")
        match self.random.randrange(10):
            case 0:
                self.call_both("delete_run", run)
            case 1:
                # Documented: a run cannot be restored while its experiment is deleted.
                found = self.call_both("get_run", run)
                if not found or self.call_both("get_experiment", found["experiment_id"])["lifecycle_stage"] == "active":
                    self.call_both("restore_run", run)
            case 2:
                self.call_both("set_terminated", run, self.choose(STATUSES[2:]), 20_000 + self.random.randrange(3))
            case 3:
                # Documented: a run has an end time if and only if its status is terminal.
                ended = (self.call_both("get_run", run) or {}).get("end_time")
                self.call_both(
                    "update_run", run, self.choose([None, *(STATUSES[2:] if ended else STATUSES[:2])]), self.choose([None, *STRINGS[:5]])
                )
            case 4 | 5:
                self.call_both("set_tag", run, PARENT, self.existing("run"))
                self.call_both("get_parent_run", run)
            case 6:
                self.call_both("delete_tag", run, self.choose([*TAGS, PARENT]))
            case 7:
                data = Dataset(self.choose(["a", "b"]), self.choose(["1", "2"]), "local", "{}")
                self.call_both("log_inputs", run, [DatasetInput(data, [InputTag("mlflow.data.context", self.choose(["train", "test"]))])])
            case _:
                self.call_both("set_tag", run, self.key([*TAGS, "mlflow.runName"]), self.choose(STRINGS[:-1]))

    def do_read_run(self) -> None:
        run = self.existing("run")
        if self.call_both("get_run", run):  # Documented: the history of an unknown run is an error.
            self.call_both("get_metric_history", run, self.choose(METRICS))

    def do_search_runs(self) -> None:
        experiments = self.created["experiment"] if self.chance(0.7) else [self.existing("experiment")]
        runs = self.stores[0].call("search_runs", [experiments, "", ViewType.ALL], {})
        # Documented: a key that no run has also matches longer keys that end with it.
        metrics = [f"metrics.`{key}`" for key in METRICS if key != "loss" or any(key in run.data.metrics for run in runs)]
        params = [f"params.`{key}`" for key in PARAMS if key != "version" or any(key in run.data.params for run in runs)]
        tags = [f"tags.`{key}`" for key in [*TAGS, "mlflow.runName"]]
        times = ["attributes.start_time", "attributes.created", "end_time"]
        conditions = [
            lambda: self.number_condition(self.choose(metrics), NUMBERS[:-1]),
            lambda: self.number_condition(self.choose(metrics), NUMBERS[:-1]),
            lambda: self.string_condition(self.choose(params), null=True),
            lambda: self.string_condition(self.choose(params), null=True),
            lambda: self.string_condition(self.choose(tags), null=True),
            lambda: self.string_condition(self.choose(["attributes.run_name", "attributes.`Run Name`"])),
            lambda: self.number_condition(self.choose(times), [3000, 6000, 20_001]),
            lambda: (
                f"tags.{PARENT} " + self.choose(["IS NULL", "IS NOT NULL", f"= '{self.existing('run')}'", f"!= '{self.existing('run')}'"])
            ),
            lambda: "status " + self.choose([f"= '{self.choose(STATUSES)}'", f"!= '{self.choose(STATUSES)}'", "LIKE 'F%'", "ILIKE '%ed'"]),
            lambda: f"run_id {self.choose(['IN', 'NOT IN'])} ('{self.existing('run')}', '{self.existing('run')}')",
        ]
        text = " and ".join(self.some(lambda: self.choose(conditions)(), 2))
        if self.chance(0.04):
            text = self.choose(["metrics.loss >", "params.lr = x", "tags.a = 'b' OR tags.a = 'c'", "metrics.loss = 'a'", "color = 'red'"])
        order = self.order([*metrics, *params, *tags, *times[1:], "attributes.status", "run_name"])
        self.pages("search_runs", experiments, text, self.choose(VIEWS), order_by=order)

    def do_files(self) -> None:
        run, path = self.existing("run"), self.choose(["model/weights.txt", "model/code/a b.py", "model/weights.txt"])
        if self.call_both("log_text", run, self.choose(STRINGS), path):
            self.sources.append((f"runs:/{run}/model", run))
        self.call_both("list_artifacts", run, self.choose([None, "model", "model/code", "nothing"]))

    def do_logged_model(self) -> None:
        model, run = self.existing("model"), self.existing("run")
        match self.random.randrange(10) if self.created["model"] else 0:
            case 0 | 1:
                options = {"tags": self.tags(), "params": {"team": self.choose(STRINGS)}, "model_type": self.choose([None, "tree"])}
                experiment = self.existing("experiment")
                if self.call_both("create_logged_model", experiment, self.choose("abc"), run, creates="model", **options):
                    self.logged_models.setdefault(experiment, []).append(self.created["model"][-1])
                    self.call_both("log_model_artifact", self.created["model"][-1], __file__)
                    self.sources.append((f"models:/{self.created['model'][-1]}", run))
            case 2:
                self.call_both("set_logged_model_tags", model, self.tags())
            case 3:
                self.call_both("delete_logged_model_tag", model, self.choose(TAGS))
            case 4:
                self.call_both("finalize_logged_model", model, self.choose(["READY", "FAILED"]))
            case 5:
                self.call_both("log_model_params", model, {self.choose(["team", f"p{self.number()}"]): f"value {self.number()}"})
            case 6 if self.chance(0.3):
                self.delete_logged_model(model)
            case _ if model in self.created["model"]:
                data, step = (
                    self.choose([{}, {"dataset_name": "a", "dataset_digest": "1"}, {"dataset_name": "b", "dataset_digest": "2"}]),
                    self.number(),
                )
                self.call_both("log_metric", run, "score", self.choose(NUMBERS), step, step, model_id=model, **data)
        self.call_both("get_logged_model", model)

    def delete_logged_model(self, model: str) -> None:
        self.call_both("delete_logged_model", model)
        self.sources = [source for source in self.sources if model not in source[0]]

    def do_search_logged_models(self) -> None:
        conditions = [
            self.string_condition(self.choose(["params.team", "tags.team", "name"]), [*STRINGS, "a", "b"]),
            self.string_condition("model_type", ["tree"]),
            self.number_condition("metrics.score", NUMBERS[:-1]),
            f"status = '{self.choose(['READY', 'PENDING', 'FAILED'])}'",
        ]
        order = [{"field_name": name} for name in ("name", "creation_time", "last_updated_timestamp", "metrics.score")]
        order.append({"field_name": "metrics.score", "dataset_name": "a"})
        self.pages(
            "search_logged_models",
            self.created["experiment"],
            filter_string=" AND ".join(self.some(lambda: self.choose(conditions), 1)) or None,  # MLflow's tokens need None.
            datasets=self.choose([None, None, [{"dataset_name": "b"}]]),
            order_by=self.some(lambda: self.choose(order) | {"ascending": self.chance(0.5)}, 1) or None,
        )

    def model_name(self) -> str:
        return self.choose(self.registered) if self.registered and self.chance(0.94) else self.choose([f"{self.prefix}none", "a/b"])

    def version(self) -> str:
        return self.choose(["1", "1", "1", "2", "2", "3", "4", "0"])

    def do_registered_model(self) -> None:
        name = self.model_name()
        match self.random.randrange(6) if len(self.registered) > 1 else 0:
            case 0:
                name = name if name in self.registered and self.chance(0.3) else self.new_name()
                if self.call_both("create_registered_model", name, self.tags(), self.choose([None, "text"])):
                    self.registered.append(name)
            case 1:
                self.call_both("update_registered_model", name, self.choose(STRINGS))
            case 2:
                self.call_both("delete_registered_model_tag", name, self.choose(TAGS))
            case 3 if self.chance(0.4):
                if self.call_both("delete_registered_model", name):
                    self.registered.remove(name)
            case _:
                self.call_both("set_registered_model_tag", name, self.key(TAGS), self.choose(STRINGS))
        self.call_both("get_registered_model", name)

    def do_create_version(self) -> None:
        if not self.sources:  # Documented: a version needs files that were logged to the cluster.
            return self.do_files()
        name, (source, run) = self.model_name(), self.choose(self.sources)
        if self.chance(0.2) and name in self.registered:
            self.call_both("copy_model_version", f"models:/{self.choose(self.registered)}/{self.version()}", name)
        for _ in range(self.random.randint(1, 2)):
            self.call_both(
                "create_model_version",
                name,
                source,
                self.choose([run, None]),
                self.tags(),
                self.choose([None, "link"]),
                self.choose([None, "text"]),
            )
        return None

    def do_change_version(self) -> None:
        name, version = self.model_name(), self.version()
        match self.random.randrange(10):
            case 0 | 1 | 2:
                self.call_both("transition_model_version_stage", name, version, self.choose(STAGES), self.chance(0.5))
            case 3:
                self.call_both("update_model_version", name, version, self.choose(STRINGS))
            case 4:
                self.call_both("set_model_version_tag", name, version, self.choose(TAGS), self.choose(STRINGS))
            case 5:
                self.call_both("delete_model_version_tag", name, version, self.choose(TAGS))
            case 6 | 7:
                self.call_both("set_registered_model_alias", name, self.choose(ALIASES), version)
            case 8:
                self.call_both("delete_registered_model_alias", name, self.choose(ALIASES[:2]))
            case _:
                self.call_both("delete_model_version", name, version)

    def do_read_version(self) -> None:
        name, version = self.model_name(), self.version()
        self.call_both("get_model_version", name, version, view=lambda found: [found, sorted(found.aliases)])
        self.call_both("get_model_version_download_uri", name, version, view=lambda uri: uri.split("/")[-2:])
        self.call_both("get_model_version_by_alias", name, self.choose(ALIASES[:-1]))
        self.call_both(
            "get_latest_versions",
            name,
            self.some(lambda: self.choose(STAGES), 2),
            view=lambda all_: sorted(all_, key=lambda v: int(v.version)),
        )

    def do_search_registry(self) -> None:
        tag = self.string_condition(f"tags.`{self.choose(TAGS)}`")
        if self.chance(0.3):
            order = self.order(["name", "last_updated_timestamp"])
            return self.pages("search_registered_models", self.prefix_filter(*self.some(lambda: tag, 1)), order_by=order)
        conditions = [tag, self.number_condition("version_number", [1, 2]), f"run_id {self.choose(['=', '!='])} '{self.existing('run')}'"]
        order = self.order(["name", "version_number", "creation_timestamp", "last_updated_timestamp"])
        return self.pages("search_model_versions", self.prefix_filter(*self.some(lambda: self.choose(conditions), 1)), order_by=order)

    def run(self, calls: int) -> None:
        self.call_both("create_experiment", self.new_name(), creates="experiment")
        often = [self.do_create_run, self.do_log, self.do_log, self.do_change_run, self.do_search_runs, self.do_change_version]
        actions = [getattr(self, name) for name in dir(self) if name.startswith("do_")] + 2 * often
        try:
            while len(self.trace) < calls:
                self.choose(actions)()
            self.call_both("search_runs", self.created["experiment"], "", ViewType.ALL)
            self.call_both("search_model_versions", self.prefix_filter())
        finally:
            for name in self.registered:
                self.stores[1].client.delete_registered_model(name)


def main(first: int, sequences: int, calls: int) -> None:
    warnings.simplefilter("ignore")
    logging.disable(logging.CRITICAL)
    address = os.environ["MLFLOW_TRACKING_URI"]
    weir = MlflowClient(address, address)
    counts: Counter[str] = Counter()
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)  # MLflow stores artifacts below the working directory.
        database = f"sqlite:///{directory}/mlflow.db"
        mlflow.set_tracking_uri(database)  # The SQL registry looks up logged models there.
        reference = MlflowClient(database, database)
        for seed in range(first, first + sequences):
            sequence = Sequence(seed, reference, weir, counts)
            try:
                sequence.run(calls)
            except DifferenceError as difference:
                counts["differences"] += 1
                print(f"seed {seed}, call {len(sequence.trace)}:", *sequence.trace[-3:], difference, "", sep="\n")
    print(dict(counts))
    if counts["differences"] or not counts["errors"] or not counts["lists with several items"]:
        sys.exit(1)


main(*map(int, sys.argv[1:]))
