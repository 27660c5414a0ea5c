"""Request predictions from models that Weir serves, using only the standard library."""

from __future__ import annotations

import base64
import http.client
import json
import os
import re
import reprlib
import warnings
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path
from typing import Any
from urllib.parse import quote

from weir import frames
from weir._client import context, nested, tls
from weir._client.transport import ServerPool
from weir._shared import display
from weir.errors import NoOutput

LOCAL_GATEWAY = "http://localhost:8000"
ANY_INPUT = "input"  # A model with a single input accepts any name.
ID_FIELDS = ("label", "labels", "record")  # the fields of feedback for a request ID
MAX_DISPLAY_ROWS = 20  # records of a response that a notebook displays
MAX_DISPLAY_CLASSES = 10  # With more classes, a notebook displays only the highest probability.


@dataclass(frozen=True, repr=False)
class Answer(Mapping[str, list[Any]]):
    """A prediction response: maps each output name to a list with one element per record.

    Attributes:
        outputs: The outputs by name.
        model: The name of the model that served the request.
        version: The model version.
        digest: The digest of the model version.
        prediction: The prediction ID for feedback. Empty unless a rollout is in progress.
        classes: The class names, in the order of the probabilities. Empty for regression models.
        unknown_categories: The columns with values that the model did not see in training, such as `"city"`.
        unknown_share: The fraction of all categorical values in the request that are unknown.
        request_id: The ID that the request had, if any.
        explained_columns: The columns of the output `contributions`. Empty unless an explanation was requested.
        explained_classes: The classes whose scores are explained: the second of two classes, or all of them.
        http_request_id: The `X-Request-Id` header, by which logs and traces identify the request. Feedback cannot use it.
    """

    outputs: dict[str, list[Any]]
    model: str
    version: str
    digest: str
    prediction: str
    classes: list[str] = field(default_factory=list)
    unknown_categories: str = ""
    unknown_share: float = 0
    request_id: str = ""
    explained_columns: list[str] = field(default_factory=list)
    explained_classes: list[str] = field(default_factory=list)
    http_request_id: str = field(default="", compare=False)

    def __getitem__(self, output: str) -> list[Any]:
        if output not in self.outputs:
            raise NoOutput(f"the prediction of {self.model}", output, self.outputs)
        return self.outputs[output]

    def __iter__(self) -> Iterator[str]:
        return iter(self.outputs)

    def __len__(self) -> int:
        return len(self.outputs)

    def __repr__(self) -> str:
        fields = (f"{name}={reprlib.repr(values)}" for name, values in self.outputs.items() if name != "probabilities")
        return f"Answer({self.model}@{self.version}, {', '.join(fields)})"

    def _repr_html_(self) -> str:
        columns = {name: values for name, values in self.outputs.items() if name != "probabilities"}
        if len(self.classes) <= MAX_DISPLAY_CLASSES:
            columns |= {f"probability of {class_name}": self.probability(class_name) for class_name in self.classes}
        elif "probabilities" in self.outputs:
            columns["probability"] = [max(row) for row in self.outputs["probabilities"]]
        rows = list(zip(*columns.values(), strict=True))
        more = f"<em>and {len(rows) - MAX_DISPLAY_ROWS:,} more</em>" if len(rows) > MAX_DISPLAY_ROWS else ""
        return display.table(columns, rows[:MAX_DISPLAY_ROWS]) + more

    def labels(self) -> list[Any]:
        """Return the predicted classes, as booleans or numbers if all class names are of those types.

        Otherwise the classes are strings, as they always are in `answer["label"]`.
        """
        typed = dict(zip(self.classes, _parse_classes(self.classes), strict=True))
        return [typed.get(label, label) for label in self["label"]]

    def probability(self, of: str | float) -> list[float]:
        """Return the probability of one class for each record.

        Args:
            of: A class name, or a value that `labels` returns.

        Raises:
            ValueError: The model has no such class.
        """
        classes: list[Any] = self.classes if isinstance(of, str) else _parse_classes(self.classes)
        if of not in classes:
            raise ValueError(f"{self.model}: unknown class {of!r} (available: {', '.join(self.classes) or 'none'})")
        index = classes.index(of)
        return [row[index] for row in self.outputs["probabilities"]]

    def contributions(self) -> list[dict[str, float]]:
        """Return each record's SHAP values by column. With its `bias`, they add up to the model's raw score.

        That score is the log odds of the second of two classes, or the score of the predicted one of more classes.

        Raises:
            ValueError: The request did not ask for an explanation.
        """
        if not self.explained_columns:
            raise ValueError(f"{self.model}: the response has no explanation; pass explain=True to predict")
        rows = self["contributions"]
        if len(self.explained_classes) > 1:
            rows = [row[self.explained_classes.index(label)] for row, label in zip(rows, self["label"], strict=True)]
        return [dict(zip(self.explained_columns, row, strict=True)) for row in rows]


class Client:
    """A thread-safe prediction client for one or more gateways. It can be used as a context manager."""

    def __init__(self, *addresses: str, token: str = "", timeout: float = 30) -> None:
        """Create a client.

        Args:
            *addresses: The gateway addresses. Defaults to that of `dev`, or else to `http://localhost:8000`.
            token: The token for gateways on other machines. Defaults to the token that `weir login` saved.
            timeout: The time limit for a request in seconds, including retries and failover.
        """
        token = token or context.load()["token"]
        addresses = addresses or tuple(context.default_gateways() if context.default_gateways else [LOCAL_GATEWAY])
        # Never send a cluster secret to a gateway. Gateways on this machine need no authentication.
        self._servers = ServerPool("gateway", addresses, timeout, token=token if tls.authority(token) else "")
        self._classes: dict[str, list[str]] = {}  # cached by model version digest
        self._inputs: dict[str, list[dict[str, Any]]] = {}  # cached by the requested model name

    def predict(
        self,
        model: str,
        records: Any,
        *,
        key: str = "",
        request_id: str = "",
        explain: bool = False,
        context: Mapping[str, Any] | None = None,
        top: int | None = None,
        exclude: Iterable[Any] = (),
        by: str = "",
        score: str = "",
        headers: Mapping[str, str] | None = None,
    ) -> Answer:
        """Request predictions for a batch of records.

        Args:
            model: A deployment name, or a model version such as `"flats@2"`.
            records: A data frame, a list of dictionaries, a dictionary of columns, or a single record. A model with
                only numeric inputs also accepts a NumPy array with the training columns in order, without the label.
                A model with a single text or file input also accepts strings, `bytes` or `Path`s, alone or in a list.
                In a dictionary of columns, a single value is broadcast to all records. If an input takes lists or
                dictionaries, such as a conversation, pass a list of records or a data frame.
            key: The subject of the request, such as a user ID, by which a rollout assigns it to a version.
            request_id: A unique ID of the request, such as an order number, to which feedback can refer.
            explain: Whether to add the outputs `contributions` and `bias` (SHAP values). Requires a model of trees.
            context: Inputs that all records share, such as `{"user": "u7"}`. They are sent and looked up once.
            top: Return this many of the best items, as the outputs `name`, `score` and `record`. The records are the
                candidates or, if they lack the item, queries for the model's catalog.
            exclude: With `top`, the names of items to omit. A search of the catalog also takes one list per record.
            by: With `top`, the column that names the candidates. Default: the catalog's column, or `item`.
            score: With `top`, the class or label to rank by.
            headers: Further HTTP headers, such as `traceparent` or `X-Request-Id`.

        Returns:
            The model's outputs, with one element per record.

        Raises:
            Refused: The gateway rejected the request.
            Unreachable: No gateway responded.
            ValueError: The records are ambiguous, or an argument needs `top`.
        """
        name, _, version = model.partition("@")
        if hasattr(records, "ndim") and not hasattr(records, "keys"):
            records = {self._input_for(model, records): records if records.ndim > 1 else records.reshape(1, -1)}
        names = [exclude] if isinstance(exclude, str) else [_to_json(item) for item in exclude]
        if top is None and (names or by or score):
            raise ValueError(f"{model}: exclude, by and score apply only with top; pass a number of items such as top=10")
        records = self._with_broadcast(model, self._disambiguated(model, records))
        shared = {column: [value] for column, value in (context or {}).items()}
        columns = {column: self._with_seconds(model, column, values) for column, values in (shared | _columns(records)).items()}
        columns = {column: self._with_json(model, column, values) for column, values in columns.items()}
        inputs = [_tensor(column, self._with_contents(model, column, values)) for column, values in columns.items()]
        body: dict[str, Any] = {"inputs": inputs}
        if request_id != "":
            body["id"] = str(request_id)
        if explain:
            body["parameters"] = {"explain": True}
        if top is not None:
            body.setdefault("parameters", {}).update(top=top, exclude=names, by=by, score=score)
        sent = {**(headers or {}), **({"Weir-Key": key} if key else {})}
        header, response = self._request(_path(name, version, "infer"), body, sent)
        outputs = {output["name"]: _rows(output["data"], output["shape"]) for output in response["outputs"]}
        parameters = response.get("parameters", {})
        digest = parameters.get("digest", "")
        classes = json.loads(parameters.get("classes", "[]"))  # set if the deployment's class order differs from the version's
        return Answer(
            outputs,
            response["model_name"],
            response["model_version"],
            digest,
            header.get("Weir-Prediction", ""),
            classes or (self._classes_of(name, digest) if digest and "probabilities" in outputs else []),
            parameters.get("unknown_categories", ""),
            parameters.get("unknown_share", 0),
            response.get("id", ""),
            json.loads(parameters.get("explained_columns", "[]")),
            json.loads(parameters.get("explained_classes", "[]")),
            header.get("X-Request-Id", ""),
        )

    def feedback(self, answer: Answer, **values: Any) -> None:
        """Report the outcome of a prediction. This does nothing unless the request had an ID or was part of a rollout.

        Args:
            answer: The response that `predict` returned.
            **values: The observed outcomes, such as `sold=True`. If the request had an ID, three names are special:
                `label` is the true label, `record` the position of the record that the feedback is about, and `labels`
                a true label for each record.
        """
        item: dict[str, Any] = {"prediction": answer.prediction} if answer.prediction else {}
        if answer.request_id:
            item |= {"id": answer.request_id} | {name: _to_json(values.pop(name)) for name in ID_FIELDS if name in values}
        elif any(name in values for name in ID_FIELDS):
            warnings.warn(f"{answer.model}: labels count only for a request with an ID; pass request_id to predict", stacklevel=2)
        if item:
            self.report(answer.model, [item | {"values": values}])

    def report(self, model: str, feedback: list[dict[str, Any]]) -> None:
        """Report the outcomes of up to 10,000 predictions, even hours later or from another process.

        Args:
            model: The deployment name.
            feedback: One dictionary per prediction. For live accuracy, it has the keys `"id"` (the request ID),
                `"label"` and optionally `"record"`. For a rollout, it has `"prediction"` (the prediction ID),
                `"values"` (such as `{"sold": True}`) and optionally `"time"` (when the outcome occurred).
        """
        self._request(_path(model, "", "feedback"), feedback, {})

    def close(self) -> None:
        """Close the idle connections."""
        self._servers.close()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _disambiguated(self, model: str, records: Any) -> Any:
        """Put a single record into a list, if its nested values would be mistaken for columns."""
        if not hasattr(records, "keys") or hasattr(records, "columns"):
            return records
        entries = dict(records)
        if all(map(_is_scalar, entries.values())):
            return records
        names = self._json_inputs(model)
        return nested.disambiguate(model, entries, names) if names else records

    def _with_json(self, model: str, name: str, values: list[Any]) -> list[Any]:
        """Encode the values as JSON text, if the model expects that."""
        if all(value is None or isinstance(value, (int, float)) for value in values):  # The server converts these.
            return values
        names = self._json_inputs(model)
        if name in names or (name == ANY_INPUT and names and len(self._inputs_of(model)) == 1):
            return [nested.encode(value) for value in values]
        return values

    def _json_inputs(self, model: str) -> list[str]:
        return [spec["name"] for spec in self._inputs_of(model) or () if spec.get("parameters", {}).get("kind") == "json"]

    def _with_broadcast(self, model: str, records: Any) -> Any:
        """Convert a dictionary of single values and lists to columns, if it has a list where the model takes one value."""
        if not isinstance(records, Mapping):
            return records
        lists = {name for name, value in records.items() if not _is_scalar(value)}
        if len(lists) in (0, len(records)):
            return records
        kinds: dict[str, str] = {}
        for spec in self._inputs_of(model) or ():
            parameters = spec.get("parameters", {})
            kinds |= {spec["name"]: parameters.get("kind", "")} | dict.fromkeys(parameters.get("columns", ()), "number")
        if not any(kinds.get(name) in ("number", "category", "time") for name in lists):
            return records
        columns = {name: value if name in lists else [value] for name, value in records.items()}
        for name in lists:
            if kinds.get(name) == "list" and any(value is not None and _is_scalar(value) for value in columns[name]):
                raise ValueError(
                    f"{model}: {name} could be one list or one value per record; pass a list for all records in context, "
                    f"or one list per record"
                )
        return columns

    def _with_seconds(self, model: str, name: str, column: Any) -> list[Any]:
        """Return a column's values, with durations in seconds as in training, unless the model expects strings."""
        values = list(column.tolist() if hasattr(column, "tolist") else column)
        if not any(isinstance(value, timedelta) for value in values):
            return values
        deployment, _, version = model.partition("@")
        inputs = self._request(_path(deployment, version, ""), None, {})[1]["inputs"]
        if any(spec["name"] == name and spec["datatype"] == "BYTES" for spec in inputs):
            return values
        return [value.total_seconds() if isinstance(value, timedelta) else value for value in values]

    def _with_contents(self, model: str, name: str, values: list[Any]) -> list[Any]:
        """Replace paths by the contents of their files, if the model expects files. Elsewhere, a path is a string."""
        if not any(isinstance(value, os.PathLike) for value in values):
            return values
        inputs = self._inputs_of(model)
        if any(spec.get("parameters", {}).get("kind") == "file" and (spec["name"] == name or len(inputs) == 1) for spec in inputs):
            return [Path(value).read_bytes() if isinstance(value, os.PathLike) else value for value in values]
        if name == ANY_INPUT and all(spec["name"] != name for spec in inputs):
            raise TypeError(f"{model}: got paths, but the model's input is not a single file; read the files and pass their records")
        return values

    def _inputs_of(self, model: str) -> list[dict[str, Any]]:
        if model not in self._inputs:
            name, _, version = model.partition("@")
            self._inputs[model] = self._request(_path(name, version, ""), None, {})[1]["inputs"]
        return self._inputs[model]

    def _input_for(self, model: str, matrix: Any) -> str:
        """Return the name of the model input that accepts an array without column names."""
        first, *others = self._inputs_of(model)
        if others or len(first["shape"]) < 2:
            accepted = ", ".join(spec["name"] for spec in (first, *others))
            raise ValueError(
                f"{model}: the model's inputs ({accepted}) cannot be passed as a single array; pass a data frame or dictionaries"
            )
        if matrix.ndim <= 2 and first["shape"][1] not in (-1, matrix.shape[-1]):
            names = first.get("parameters", {}).get("columns", [])
            listing = f": {', '.join(names[:5])}{', …' if len(names) > 5 else ''}" if names else ""
            raise ValueError(f"{model}: expected {first['shape'][1]} numbers per record{listing}; got {matrix.shape[-1]}")
        return str(first["name"])

    def _classes_of(self, name: str, digest: str) -> list[str]:
        if digest not in self._classes:
            _, metadata = self._request(_path(name, f"sha256-{digest}", ""), None, {})
            known = [output.get("parameters", {}).get("classes", []) for output in metadata.get("outputs", [])]
            self._classes[digest] = next(filter(None, known), [])
        return self._classes[digest]

    def _request(self, path: str, body: object, header: dict[str, str]) -> tuple[http.client.HTTPMessage, Any]:
        """Send a request with retries. They are safe: predictions have no side effects, and feedback is deduplicated."""
        content = None if body is None else json.dumps(body, default=_to_json).encode()
        headers, response = self._servers.request("GET" if content is None else "POST", path, content, header)
        return headers, json.loads(response or b"{}")


def _parse_classes(classes: list[str]) -> list[Any]:
    """Parse class names as booleans or numbers. Keep strings if any is a word or a code such as 007, or if two would collide."""
    values: list[Any] = []
    for name in classes:
        if name.lower() in ("true", "false"):
            values.append(name.lower() == "true")
        elif number := re.fullmatch(r"-?(?:0|[1-9][0-9]*)(\.[0-9]+)?", name):
            values.append(float(name) if number[1] else int(name))
        else:
            return classes
    return values if len(set(values)) == len(classes) else classes


def _path(model: str, version: str, action: str) -> str:
    version_path = f"/versions/{quote(version, safe='')}" if version else ""
    return f"/v2/models/{quote(model, safe='')}{version_path}" + (f"/{action}" if action else "")


def _is_scalar(value: Any) -> bool:
    return isinstance(value, (str, bytes)) or not hasattr(value, "__iter__")


def _columns(records: Any) -> dict[str, Iterable[Any]]:
    """Return the values of each column."""
    if isinstance(records, (str, bytes, os.PathLike)):
        records = [records]
    if frames.is_polars(records) or hasattr(records, "columns"):  # a data frame
        records = frames.normalize(records)
        return {str(name): records[name] for name in records.columns}
    if isinstance(records, Mapping) or hasattr(records, "keys"):  # a dictionary, or a row of a data frame
        columns = {str(name): records[name] for name in records.keys()}
        is_record = any(map(_is_scalar, columns.values()))
        return {name: [value] for name, value in columns.items()} if is_record else columns
    rows = list(records)
    if rows and all(isinstance(row, (str, bytes, os.PathLike)) for row in rows):
        return {ANY_INPUT: rows}
    if not all(hasattr(row, "keys") for row in rows):
        raise TypeError(
            f"records: expected a data frame or dictionaries, got {type(records).__name__} without column names; pass "
            f"arrays keyed by input name, as in {{'features': array}}"
        )
    names = dict.fromkeys(name for row in rows for name in row.keys())
    return {str(name): [row.get(name) for row in rows] for name in names}


def _tensor(name: str, column: Any) -> dict[str, Any]:
    """Encode a column as a tensor of the inference protocol. The server converts values to the model's types."""
    values = list(column.tolist() if hasattr(column, "tolist") else column)
    if values and all(isinstance(value, bytes) for value in values):
        data = [base64.b64encode(value).decode() for value in values]
        return {"name": name, "shape": [len(data)], "datatype": "BYTES", "parameters": {"content_type": "base64"}, "data": data}
    values = [_to_json(value) for value in values]
    shape = [len(values)]
    lists = [value for value in values if isinstance(value, list)]
    if any(len(row) != len(lists[0]) or any(isinstance(x, str) for x in row) for row in lists):  # lists such as tags
        values = ["|".join(map(str, value)) if isinstance(value, list) else value for value in values]
    elif lists:
        inner: Any = lists[0]
        while isinstance(inner, list):  # The server checks that the other lists have the same shape.
            shape.append(len(inner))
            inner = inner[0] if inner else None
    has_strings = any(isinstance(value, str) for value in values)
    return {"name": name, "shape": shape, "datatype": "BYTES" if has_strings else "FP64", "data": values}


def _to_json(value: Any) -> Any:
    """Convert a value for JSON: a missing value becomes None, and an unsupported type becomes a string."""
    if hasattr(value, "tolist"):  # a NumPy value
        value = value.tolist()
    if isinstance(value, (list, tuple)):
        return [_to_json(element) for element in value]
    if value is None or type(value).__name__ in ("NAType", "NaTType") or (isinstance(value, float) and value != value):
        return None
    return value if isinstance(value, (str, int, float)) else str(value)


def _rows(values: list[Any], shape: list[int]) -> list[Any]:
    """Reshape flat values into one element per record."""
    if len(shape) < 2:
        return values
    size = len(values) // max(shape[0], 1)
    return [_rows(values[i * size : (i + 1) * size], shape[1:]) for i in range(shape[0])]
