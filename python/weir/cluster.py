"""The client for a Weir cluster. Start with `submit`, `runs` or `Cluster`."""

from __future__ import annotations

import datetime as dt
import functools
import inspect
import json
import os
import re
import secrets
import warnings
from collections.abc import Callable, Iterable, Mapping, Sequence
from getpass import getuser
from pathlib import Path
from typing import Any, Concatenate, ParamSpec, TypeVar
from urllib.parse import quote, urlencode

from weir import frames, kinds
from weir._client import context, proposal, serving, submission
from weir._client.transport import Body, ServerPool
from weir._task.call import model_file
from weir._workflow import source
from weir._workflow.spec import Spec, Workflow
from weir.approval import Approval, pending
from weir.client import LOCAL_GATEWAY, Answer, Client
from weir.errors import NotFound, Unreachable
from weir.logical import format_time
from weir.notifications import Notifications
from weir.run import PREFIX, Run, Runs, fetch
from weir.schedules import Schedule

P = ParamSpec("P")
T = TypeVar("T")

EVALUATE_WORKFLOW = """\
apiVersion: weir/v1
kind: Workflow
name: evaluate
inputs:
  data: {{type: file}}
steps:
  evaluate:
    operator: evaluate
    with: {settings}
"""


class Cluster:
    """A thread-safe connection to a cluster.

    The functions `weir.submit`, `weir.train` and so on call these methods on the default cluster. That is the cluster
    that `weir.dev()` started, or else the one that the CLI uses: the one in `$WEIR_ADDR` and `$WEIR_TOKEN`, or the one
    that `weir dev` started.

    Every method raises a `Refused` error if the cluster rejects the request, and `Unreachable` if no coordinator
    responds.
    """

    def __init__(self, *addresses: str, token: str = "", user: str = "", team: str = "", timeout: float = 60) -> None:
        """Create a connection.

        Args:
            *addresses: The coordinator addresses. Defaults to those of the default cluster.
            token: The token to authenticate with.
            user: The user name to label runs with. Defaults to `$WEIR_USER` or the login name.
            team: The team that owns new runs and models, for users who belong to several teams.
            timeout: The time limit for a request in seconds, including retries and failover.

        Raises:
            Unreachable: No address is given and no default cluster is configured.
        """
        source.check_not_imported()
        if not addresses:
            config = context.load()
            addresses, token, team = tuple(config["addresses"]), token or config["token"], team or config["team"]
        if not addresses:
            raise Unreachable("no cluster is configured; start one with weir.dev() or 'weir dev', or set WEIR_ADDR and WEIR_TOKEN")
        header = {"Weir-User": user or _user()}
        if team:
            header["Weir-Team"] = team
        self.servers = ServerPool("coordinator", addresses, timeout, header, token)

    def submit(
        self,
        /,
        workflow: str | os.PathLike[str] | Workflow | Spec,
        inputs: Mapping[str, Any] | None = None,
        *,
        settings: Mapping[str, Any] | None = None,
        tags: Mapping[str, str] | None = None,
        note: str = "",
        fresh: bool = False,
        from_run: str | int | Run | None = None,
        logical_time: str | dt.date | None = None,
        **more: Any,
    ) -> Run:
        """Submit a workflow. Local input files are uploaded if necessary.

        Args:
            workflow: A `@weir.workflow` function, the path of a YAML file, or YAML text.
            inputs: The workflow inputs by name. A table can be a data frame.
            settings: Overrides of step settings, such as `{"train.epochs": 5}`.
            tags: The tags of the run.
            note: A note on the run.
            fresh: Whether to bypass the step cache and run every step.
            from_run: An earlier run that supplies omitted values and the outputs of unchanged steps. If the workflow
                has an input named `from_run`, this argument sets that input instead.
            logical_time: The time that the run is for, as in `weir submit --time`. If the workflow has an input of this
                name, this argument sets that input instead.
            **more: More workflow inputs, such as `data="clicks.csv"`.

        Returns:
            The new run. Call its `wait` method to block until it finishes.

        Raises:
            Invalid: The workflow or an input is invalid.
            FileNotFoundError: An input file does not exist.
        """
        if inputs is not None and not isinstance(inputs, Mapping):
            raise TypeError(
                f"inputs: expected a mapping, got {type(inputs).__name__}; pass inputs by name, as in submit(workflow, data=frame)"
            )
        spec = submission.read(workflow)
        if from_run is not None and re.search(r"""\bfrom_run["']?\s*:""", spec.text):  # The workflow declares such an input.
            more["from_run"], from_run = from_run, None
        if logical_time is not None and re.search(r"""\blogical_time["']?\s*:""", spec.text):
            more["logical_time"], logical_time = logical_time, None
        like = from_run.id if isinstance(from_run, Run) else str(from_run or "")
        request = submission.prepare(self, spec, {**(inputs or {}), **more}, settings)
        fresh = fresh or request.get("fresh", False)
        request |= {"tags": dict(tags or {}), "note": note, "fresh": fresh, "like": like}
        if logical_time:
            request["time"] = format_time(logical_time)
        return Run(self, self.call("POST", "/runs", request)["run"])

    def add_schedule(
        self, /, workflow: str | os.PathLike[str] | Workflow | Spec, *, fixed_inputs: Sequence[str] = (), **inputs: Any
    ) -> Schedule:
        """Run a workflow whenever a trigger in its `start` field fires. A schedule of the same name is replaced.

        Each run reads the files that its file inputs have at that time, so the cluster must be able to read them in place.

        Args:
            workflow: A `@weir.workflow` function, the path of a YAML file, or YAML text.
            fixed_inputs: The names of the file inputs that keep the files that they have now. A data frame is always fixed.
            **inputs: The workflow inputs.
        """
        fixed = [fixed_inputs] if isinstance(fixed_inputs, str) else list(fixed_inputs)
        fixed += [name for name, value in inputs.items() if frames.is_frame(value)]
        request = submission.prepare(self, submission.read(workflow), inputs)
        response = self.call("POST", "/schedules", {"run": request} | ({"fixed_inputs": fixed} if fixed else {}))
        for warning in response.get("warnings", ()):
            warnings.warn(warning, stacklevel=2)
        return Schedule(self, response["schedule"]["name"])

    def schedule(self, name: str) -> Schedule:
        """Return an existing schedule.

        Args:
            name: The name of the schedule's workflow.
        """
        found = Schedule(self, name)
        found.describe()  # Raises NotFound now instead of on first use.
        return found

    def train(
        self,
        model: Any,
        data: Any = None,
        /,
        *,
        label: str = "",
        deploy: str = "",
        name: str = "",
        epochs: int | None = None,
        batch: int | None = None,
        learning_rate: float | None = None,
        optimizer: str | Mapping[str, Any] | None = None,
        trees: Mapping[str, Any] | None = None,
        workers: int | str | None = None,
        validation: float | None = None,
        categories: Sequence[str] | None = None,
        weight: str | None = None,
        group: str | None = None,
        stratify: bool | None = None,
        python: Mapping[str, Any] | None = None,
        settings: Mapping[str, Any] | None = None,
        tags: Mapping[str, str] | None = None,
        note: str = "",
        fresh: bool = False,
        **arguments: Any,
    ) -> Run:
        """Train a model on a table, using a generated workflow. `init` writes that workflow to a directory.

        Unless you pass a module or a training setting such as `epochs`, Weir first compares a linear model,
        gradient-boosted trees and a neural network on this machine, prints the leaderboard, and trains the best.

        Example:
            weir.train("flats.csv", label="price")  # Weir chooses the model
            weir.train(Net, "digits.csv", label="digit", hidden=128, epochs=5)  # a PyTorch module

        Args:
            model: A `torch.nn.Module` subclass. Omit it and pass the table first to let Weir choose a model.
            data: A file path, a data frame, or a dataset such as `"clicks@3"`. A module with a `prepare` method also
                accepts a directory of images.
            label: The column to predict. Inferred if omitted.
            deploy: The name to deploy the trained model under. By default the model is not deployed.
            name: The name of the workflow and the model.
            epochs: The number of passes over the training set.
            batch: The batch size per replica.
            learning_rate: The optimizer's learning rate. If the module's constructor accepts `learning_rate`, the value
                is passed to the constructor instead; use `settings={"train.optimizer.learning_rate": …}` in that case.
            optimizer: An optimizer name, or a dictionary of optimizer settings.
            trees: Train gradient-boosted trees with these settings, such as `{"leaves": 31}`, or `{}` for the defaults.
                With a module, the value is an argument for its constructor.
            workers: The number of worker processes.
            validation: The fraction of rows to hold out as a validation set.
            categories: The categorical columns.
            weight: The weight of each row: a column, or a formula such as `"click == 1 ? 5 : 1"`.
            group: A column whose rows stay in the same set of the split, such as a patient id.
            stratify: Whether each class gets its exact share of every set. If the module's constructor accepts `weight`,
                `group` or `stratify`, the value is passed to it instead; use `settings={"split.weight": …}` in that case.
            python: The module's Python environment, such as `{"requirements": ["torch", "numpy"]}`. A file is relative to
                the module's directory.
            settings: Any other step settings, such as `{"train.clip_norm": 1}`.
            tags: The tags of the run.
            note: A note on the run.
            fresh: Whether to bypass the step cache and run every step.
            **arguments: Arguments for the module's constructor.

        Returns:
            The new run. Call its `wait` method to block until it finishes.

        Raises:
            TypeError: An argument is unknown, or a required constructor argument is missing.
            FileNotFoundError: The data file does not exist.
        """
        if learning_rate is not None and proposal.accepts(model, "learning_rate"):
            arguments["learning_rate"], learning_rate = learning_rate, None
        options: dict[str, Any] = {"epochs": epochs, "batch": batch, "learning_rate": learning_rate, "optimizer": optimizer}
        options |= {"workers": workers, "validation": validation, "categories": categories, "python": python}
        for key, value in {"weight": weight, "group": group, "stratify": stratify}.items():
            (arguments if value is not None and proposal.accepts(model, key) else options)[key] = value
        if trees is not None and data is not None and model is not None:
            arguments["trees"] = trees
        elif trees is not None:
            settings = {"train.model": {"trees": dict(trees)}, **(settings or {})}
        spec, inputs = proposal.plan(self, model, data, label, name, deploy, options, settings or {}, arguments)
        return self.submit(spec, inputs, tags=tags, note=note, fresh=fresh)

    def init(
        self,
        /,
        folder: str | os.PathLike[str],
        data: Any,
        *,
        model: Any = None,
        label: str = "",
        settings: Mapping[str, Any] | None = None,
        **arguments: Any,
    ) -> Path:
        """Write the workflow that `train` would run to a directory, for editing.

        As with `weir init`, the workflow deploys the model if it beats a baseline. A class that is defined in a
        notebook is written to a file next to the workflow.

        Args:
            folder: The directory to write to.
            data: A file path, a data frame, or a dataset such as `"clicks@3"`.
            model: A `torch.nn.Module` subclass. By default Weir chooses a model.
            label: The column to predict. Inferred if omitted.
            settings: Overrides of step settings, such as `{"train.epochs": 5}`.
            **arguments: Arguments for the module's constructor.

        Returns:
            The path of `workflow.yaml`.

        Raises:
            FileExistsError: The directory already contains `workflow.yaml`.
        """
        return proposal.write(self, Path(folder), data, model, label, settings or {}, arguments)

    def push(
        self,
        model: Any,
        name: str,
        *,
        alias: str = "",
        columns: Iterable[str] = (),
        label: str = "",
        classes: Iterable[Any] = (),
        reference: Any = None,
        python: Mapping[str, Any] | None = None,
        zero_as_missing: bool | None = None,
    ) -> str:
        """Import a model that was trained outside Weir into the model registry.

        Args:
            model: A model file, a directory that contains one, an ONNX model object, or a fitted object with `predict`,
                such as a LightGBM, XGBoost, CatBoost or scikit-learn model.
            name: The model name in the registry.
            alias: An alias to point at the new version.
            columns: The names of the model's columns in the order of training, if the model lacks them.
            label: The column that the model predicts.
            classes: The values of the label in the order of the model's probabilities, if the model lacks them.
            reference: A table like the training data, as a path or a data frame, against which deployments measure drift.
                Up to 16 of its records are stored with a fitted model's predictions, and verify the model wherever it is loaded.
            python: The Python environment of the model's runtime, such as `{"requirements": "requirements.txt"}`.
            zero_as_missing: For an XGBoost model: whether it was trained on a sparse matrix, where zero means missing.

        Returns:
            The new model version, such as `"flats@2"`.

        Raises:
            RunFailed: The model could not be imported.
        """
        if isinstance(columns, str) or isinstance(classes, str):
            raise TypeError("columns and classes: expected lists, got a string")
        names = {"columns": [*map(str, columns)], "classes": [*map(kinds.class_name, classes)]}
        tables = [] if reference is None else [reference]
        file = model_file(model, str(frames.temp_directory() / "model"), tables, names["columns"], label)
        with serving.with_lock(file, python) as path:
            inputs = {"model": path} if reference is None else {"model": path, "reference": reference}
            workflow = serving.push_workflow(path, name, alias, len(inputs) > 1, label=label, zero_as_missing=zero_as_missing, **names)
            run = self.submit(workflow, inputs).wait(quiet=True)
        for note in run.get("export.notes", ()):
            warnings.warn(f"{name}: {note}", stacklevel=2)
        return f"{run['export.model']['name']}@{run['export.model']['version']}"

    def deploy(self, /, model: str | int | Run, name: str = "", **settings: Any) -> str:
        """Deploy a model and wait until it serves requests.

        Args:
            model: A model version such as `"flats@2"`, or a run or run number whose model to deploy.
            name: The deployment name.
            **settings: Settings of the `deploy` operator, such as `replicas=2` or `canary={}`.

        Returns:
            The deployment name.

        Raises:
            Conflict: The new version failed to start serving.
        """
        return serving.deploy(self, model, name, settings)

    def live_accuracy(self, deployment: str) -> frames.Rows:
        """Compare the predictions of a deployment's versions with the labels that clients have sent as feedback.

        Feedback that could not be counted causes a warning.

        Args:
            deployment: The deployment name.

        Returns:
            One dictionary per version, newest first, with `model`, `version`, `records`, and `accuracy` or `mae` and
            `rmse`. A classifier also has `precision_CLASS` and `recall_CLASS`, and with two classes `auc`, `log_loss`,
            and the `calibration` of `positive_class`. Keys with the prefix `recent_` cover the last 24 hours, and
            `mean_NAME` is the mean of another feedback value. The list's `frame` method converts it to a data frame.

        Raises:
            NotFound: The deployment does not exist.
        """
        feedback = self.call("GET", f"/deployments/{quote(deployment, safe='')}/summary").get("feedback") or {}
        for note in feedback.get("notes", []):
            warnings.warn(f"{deployment}: {note}", stacklevel=2)
        return frames.Rows(
            {"model": v["model"], "version": v["version"], **frames.live_metrics(v["total"])}
            | {f"recent_{name}": value for name, value in frames.live_metrics(v["recent"]).items()}
            | {f"mean_{name}": value["mean"] for name, value in v["values"].items()}
            for v in feedback.get("versions", [])
        )

    def label_status(self, deployment: str) -> dict[str, Any]:
        """Count how a deployment's logged requests and their feedback have become training data.

        Args:
            deployment: The deployment name.

        Returns:
            Counts such as `records`, `late`, `unmatched` and `lost_requests`. Empty if the deployment has no labels.

        Raises:
            NotFound: The deployment does not exist.
        """
        return dict(self.call("GET", f"/deployments/{quote(deployment, safe='')}/summary").get("labels") or {})

    def run(self, name: str | int = "last") -> Run:
        """Look up a run.

        Args:
            name: A run number or ID, or `"last"` for the current user's latest run.

        Raises:
            NotFound: The run does not exist.
        """
        return fetch(self, name)

    def runs(self, filter: str = "", limit: int = 100) -> Runs:  # noqa: A002
        """List runs, newest first, like `weir run ls`.

        Args:
            filter: A filter such as `"metrics.evaluate.auc > 0.7 order by metrics.evaluate.auc desc"`.
            limit: The maximum number of runs.

        Returns:
            The summaries of the matching runs.
        """
        found: list[dict[str, Any]] = []
        page = ""
        while len(found) < limit:
            response = self.call("GET", "/runs", summaries="true", filter=filter, limit=limit - len(found), page_token=page)
            found += response["summaries"]
            if response["hint"]:  # for example, the filter uses a name that no run has
                warnings.warn(response["hint"], stacklevel=2)
            page = response["next_page_token"]
            if not page:
                break
        return Runs(self, found)

    def approvals(self) -> list[Approval]:
        """List up to 1,000 steps that are waiting for approval, like `weir run approvals`."""
        return pending(self)

    def models(self, name: str = "") -> frames.Rows:
        """List the model versions in the registry.

        Args:
            name: A model name. By default all models are listed.

        Returns:
            One dictionary per version. The list's `frame` method converts it to a data frame.
        """
        path = f"/models/{quote(name, safe='')}" if name else "/models"
        keep = ("model", "version", "aliases", "deployments", "created_at", "run_id", "digest")
        return frames.Rows({key: version[key] for key in keep} for version in self.call("GET", path)["versions"])

    def evaluate(
        self,
        model: str,
        data: Any,
        *,
        slices: Iterable[str] = (),
        importance: bool | None = None,
        positive: str | int | None = None,
        weight: str | None = None,
        group: str | None = None,
    ) -> dict[str, Any]:
        """Evaluate a model version on a table, like `weir model evaluate`.

        Args:
            model: A model version such as `"churn@2"`. A name alone means the latest version.
            data: A table with the model's columns and its label: a path, a data frame or a registered dataset.
            slices: Columns or categorical features by which to break down the metrics.
            importance: Whether to compute permutation importance. By default, only if it is cheap.
            positive: The positive class of a binary classifier. By default, the class of its threshold, or else the second.
            weight: A column or formula that gives each record's weight. By default, as in training by Weir.
            group: A column that identifies related records. By default, as in training by Weir.

        Returns:
            The evaluation report. docs/guides/evaluation.md describes its fields.

        Raises:
            RunFailed: The model could not be evaluated.
        """
        settings: dict[str, Any] = {"model": model if "@" in model else f"{model}@latest", "data": "${inputs.data}"}
        if slices := [slices] if isinstance(slices, str) else list(slices):
            settings["slices"] = slices
        if positive is not None:
            settings["positive"] = kinds.class_name(positive)
        optional = {"importance": importance, "weight": weight, "group": group}
        settings |= {name: value for name, value in optional.items() if value is not None}
        workflow = EVALUATE_WORKFLOW.format(settings=json.dumps(settings, ensure_ascii=False))
        return self.submit(workflow, {"data": data}).wait(quiet=True).evaluation()

    def evaluation(self, model: str) -> dict[str, Any]:
        """Return the most recent evaluation report of a model version, like `weir model report -o json`.

        Args:
            model: A model version such as `"churn@2"`. A name alone means the latest version.

        Raises:
            NotFound: The version does not exist, or has not been evaluated.
        """
        report: dict[str, Any] = self.call("GET", f"/models/{quote(model, safe='@')}/report")["report"]
        return report

    def add_data(self, name: str, table: Any, file: str = "", *, append: bool = False, whole: bool = False) -> str:
        """Upload a new version of a dataset.

        Args:
            name: The dataset name.
            table: A file path or a data frame, or a directory with `whole`.
            file: The file name to store. Defaults to the name of the uploaded file.
            append: Whether to keep the files of the latest version, except one with the same name. A data frame then
                needs `file`.
            whole: Whether to store a directory with all its files, except hidden ones. A command receives it as that directory.

        Returns:
            The new dataset version, such as `"clicks@3"`.
        """
        if whole:
            if append or file or frames.is_frame(table):
                raise ValueError("whole: it stores one directory as a complete version; pass only its path, without file or append")
            version = submission.upload_directory(self, Path(table)) | {"name": name}
            version = self.call("POST", "/versions", {"version": version})["version"]
            return f"{version['name']}@{version['version']}"
        if isinstance(table, (str, os.PathLike)) and Path(table).is_dir():
            raise IsADirectoryError(f"{table}: it is a directory; pass whole=True to store all its files")
        if append and not file and frames.is_frame(table):
            raise ValueError("file: an appended data frame needs a distinct name; pass one such as file='2026-03-01.csv'")
        path = frames.as_file(table)
        with path.open("rb") as content:
            file = quote(file or path.name, safe="")
            version = json.loads(self.send("POST" if append else "PUT", f"/data/{quote(name, safe='')}/{file}", content))["version"]
        return f"{version['name']}@{version['version']}"

    def predict(self, model: str, records: Any, *, key: str = "", request_id: str = "", explain: bool = False, **ranking: Any) -> Answer:
        """Request predictions from a deployment, or from a model version such as `"flats@2"`. See `Client.predict`."""
        gateways = self._gateways(model.partition("@")[0])
        if not gateways and "@" not in model and not self.call("GET", "/deployments")["deployments"]:
            # Do not fall back to a Client's default address, which may belong to another service.
            raise NotFound(404, f"deployment {model}: not found; deploy a model first, or name a version such as {model}@latest")
        with Client(*gateways) as client:
            return client.predict(model, records, key=key, request_id=request_id, explain=explain, **ranking)

    def _gateways(self, model: str) -> list[str]:
        """Return gateway addresses. Every gateway serves every deployment."""
        deployments = self.call("GET", "/deployments")["deployments"]
        deployments.sort(key=lambda deployment: deployment["name"] != model)
        for deployment in deployments:
            if addresses := deployment["addresses"]:
                # A proxy may limit requests, so its URL is not tried first. From outside the cluster's network, it is the
                # only address that works.
                return [addresses[0], deployment["url"], *addresses[1:]] if deployment.get("url") else addresses
        return []

    @property
    def notifications(self) -> Notifications:
        """The webhook destinations, and their notifications."""
        return Notifications(self)

    def call(self, method: str, path: str, body: Mapping[str, Any] | None = None, **query: Any) -> dict[str, Any]:
        """Call the HTTP API. Write requests carry an idempotency key, so a retry takes effect only once.

        Args:
            method: The HTTP method.
            path: The path below `/api/v1`, such as `"/runs"`.
            body: The request body, which is sent as JSON.
            **query: The query parameters.

        Returns:
            The decoded JSON response.
        """
        query_string = urlencode({name: value for name, value in query.items() if value != ""})
        content = json.dumps(body).encode() if body is not None else b"{}" if method != "GET" else None
        response: dict[str, Any] = json.loads(self.send(method, path + (f"?{query_string}" if query_string else ""), content))
        return response

    def send(self, method: str, path: str, content: Body = None) -> bytes:
        header = {} if method == "GET" else {"Idempotency-Key": secrets.token_hex(16)}
        return self.servers.request(method, PREFIX + path, content, header)[1]

    def __repr__(self) -> str:
        return f"Cluster({', '.join(repr(address.netloc) for address in self.servers.addresses)})"


def _on_default_cluster(method: Callable[Concatenate[Cluster, P], T]) -> Callable[P, T]:
    """Wrap a method as a function that uses the default cluster."""

    @functools.wraps(method)
    def call(*args: P.args, **kwargs: P.kwargs) -> T:
        return method(Cluster(), *args, **kwargs)

    signature = inspect.signature(method)
    call.__signature__ = signature.replace(parameters=list(signature.parameters.values())[1:])  # type: ignore[attr-defined]
    return call


submit = _on_default_cluster(Cluster.submit)
add_schedule = _on_default_cluster(Cluster.add_schedule)
schedule = _on_default_cluster(Cluster.schedule)
train = _on_default_cluster(Cluster.train)
init = _on_default_cluster(Cluster.init)
run = _on_default_cluster(Cluster.run)
runs = _on_default_cluster(Cluster.runs)
approvals = _on_default_cluster(Cluster.approvals)
models = _on_default_cluster(Cluster.models)
evaluate = _on_default_cluster(Cluster.evaluate)
evaluation = _on_default_cluster(Cluster.evaluation)
push = _on_default_cluster(Cluster.push)
deploy = _on_default_cluster(Cluster.deploy)


def predict(
    model: str, records: Any, *, address: str = "", key: str = "", request_id: str = "", explain: bool = False, **ranking: Any
) -> Answer:
    """Request predictions once. For repeated requests, a `Client` is faster.

    Args:
        model: A deployment name, or a model version such as `"flats@2"`.
        records: The records, in any form that `Client.predict` accepts.
        address: A gateway address. By default the request goes to the default cluster.
        key: The subject of the request, such as a user ID, by which a rollout assigns it to a version.
        request_id: A unique ID of the request, such as an order number, to which feedback can refer.
        explain: Whether to add the outputs `contributions` and `bias` (SHAP values). Requires a model of trees.
        **ranking: `context`, `top`, `exclude`, `by` and `score`, as in `Client.predict`.

    Returns:
        The model's outputs, with one element per record.
    """
    if not address and context.load()["addresses"]:
        return Cluster().predict(model, records, key=key, request_id=request_id, explain=explain, **ranking)
    with Client(address or LOCAL_GATEWAY) as client:
        return client.predict(model, records, key=key, request_id=request_id, explain=explain, **ranking)


def _user() -> str:
    """Return the user name to label runs with."""
    if name := os.environ.get("WEIR_USER"):
        return name
    try:
        return getuser()
    except (KeyError, OSError):  # The UID has no passwd entry, as in some containers.
        return ""
