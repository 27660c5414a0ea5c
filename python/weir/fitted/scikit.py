"""Save a fitted model: as ONNX if it is from scikit-learn and that predicts the same on real records, and otherwise as it is.

Start with `save`. scikit-learn need not be installed for other models.
"""

from __future__ import annotations

import dataclasses
import json
import re
import warnings
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import numpy as np

from weir.fitted import pipeline, verification
from weir.fitted.inputs import MISSING, Inputs, Records, estimators, real_records, steps
from weir.fitted.pipeline import Column, NotNumbers, Predictor, classes_of, lacks_probabilities
from weir.fitted.recognition import has_own_predict, is_instance
from weir.fitted.verification import TOLERANCE, share_different

MIN_RECORDS = 100  # real records that verify a conversion
# An unverified conversion is kept for nodes that cannot run the model, unless a real record, or more than the fraction
# MAX_DIFFERENT of the synthetic ones, is off by more than GROSS.
MAX_DIFFERENT, GROSS = 0.02, 1e-3
# Attributes of fitted histogram boosting, LightGBM, KBinsDiscretizer, Binarizer and nearest neighbors.
FLOAT64_THRESHOLDS = ("_predictors", "_Booster", "bin_edges_", "threshold", "n_samples_fit_")
# The manifest has this format if earlier runtimes would serve the model differently.
FORMAT = 2
REFERENCE = "pass a data frame like the one it was fitted on as 'reference' of weir.push, or as an input of the operator"


class _Unfit(Exception):
    """The model cannot be saved in one of the two forms. The message is the reason."""


def save(
    model: Any, directory: Path, tables: Sequence[Any], columns: Sequence[str], label: str | None = None, doubt: str = ""
) -> list[str]:
    """Write a model to a directory, and return the names of its columns, which are empty if it was fitted on an array.

    `doubt` is a known reason not to convert it. The other arguments are as for `fitted.save`.
    """
    title = f"model: {type(model).__name__}"
    _check_kind(model, title)
    inputs, records = _find_inputs(model, tables, columns, label, title)
    names = [column.name for column in records.columns] if records else [inputs.column(i).name for i in inputs.used]
    names, graph = names if inputs.names else [], b""
    if lacks_probabilities(model):
        doubt = "it has no predict_proba; the predicted class gets the probability 1, so metrics such as auc and log_loss mean little"
    form = "as a pickle" if doubt else "by scikit-learn itself"
    try:
        graph, doubt = (b"", doubt) if doubt else _convert(model, inputs, records)
    except _Unfit as error:
        doubt = str(error)
    if records is None and inputs.failure:  # The note is stored with the model, and the exception's message may quote a record.
        doubt += f"; its predict method raised {type(inputs.failure).__name__} on the real records, so they were not used"
    if doubt:
        note = f"{type(model).__name__} is served {form}, which needs Python on the nodes, because {doubt}"
        try:
            _save_pipeline(model, inputs, records, directory, {"note": note, "doubt": doubt})
        except _Unfit as error:
            if not graph and records is None and inputs.failure:
                raise _failure_error(title, inputs.failure) from inputs.failure
            if not graph:
                raise ValueError(f"{title} {error}") from None
            warnings.warn(f"{title} is served as ONNX, although {doubt}: the model itself {error}", stacklevel=2)
        else:
            if graph:
                (directory / pipeline.FALLBACK_FILE).write_bytes(graph)
            return names
    (directory / "model.onnx").write_bytes(graph)
    if records:  # A request cannot leave out an integer.
        present = [values == values for i, values in zip(inputs.used, records.sent, strict=True) if inputs.dtype(i) is np.int64]
        verification.write(directory, model, records, verification.choose(records, np.all(present, axis=0)))
    return names


def _check_kind(model: Any, title: str) -> None:
    if not callable(getattr(model, "predict", None)):
        raise ValueError(f"{title} has no predict method; convert it with skl2onnx.to_onnx, and use that result instead")
    if not is_instance(model, "sklearn.base", "BaseEstimator"):
        return
    from sklearn.utils.validation import check_is_fitted

    if not has_own_predict(model):
        check_is_fitted(model)


def _failure_error(title: str, error: Exception) -> ValueError:
    if isinstance(error, NotNumbers):
        return ValueError(f"{title}: {error}")
    return ValueError(
        f"{title}: predict raised {type(error).__name__} on the real records ({_first_line(error)}); "
        "correct the model, or give it records with the columns and dtypes that it expects"
    )


def _find_inputs(model: Any, tables: Sequence[Any], columns: Sequence[str], label: str | None, title: str) -> tuple[Inputs, Records | None]:
    """Return the columns of a model, and real records if it accepts one of the tables."""
    inputs = Inputs(getattr(model, "best_estimator_", model))
    records = real_records(model, inputs, tables, columns)
    # A model with a custom predict method may compute the recorded columns from other columns. The column order of a
    # table does not imply the column order of an array.
    if records is None and has_own_predict(model) and (columns or (label is not None and (inputs.names or not inputs.count))):
        for table in tables:
            names = list(columns) or [name for name in table.columns if name != label]
            for given in Inputs(model, ([*map(str, names)], len(names))), Inputs(model, ([], len(names))):
                if found := real_records(model, given, [table], names):
                    return given, found
                inputs.failure = inputs.failure or given.failure
    if inputs.count:
        return inputs, records
    if inputs.failure:
        raise _failure_error(title, inputs.failure) from inputs.failure
    if has_own_predict(model):
        raise ValueError(f"{title} does not record its columns; list them in its attribute feature_names_in_, and {REFERENCE}")
    raise ValueError(
        f"{title} does not record its columns; fit it on a data frame, with FunctionTransformer() as the first step, "
        'or with a text vectorizer inside make_column_transformer((vectorizer, "COLUMN"))'
    )


def _convert(model: Any, inputs: Inputs, records: Records | None) -> tuple[bytes, str]:
    """Return the ONNX file of a model, and why it is in doubt unless it is verified."""
    from sklearn.base import is_classifier, is_regressor

    if not is_classifier(model) and not is_regressor(model):
        raise _Unfit("only classifiers and regressors are converted to ONNX")
    if any(np.any(getattr(step, "is_categorical_", False)) for step in steps(model)):
        raise _Unfit("skl2onnx cannot convert splits on categories")
    try:
        from skl2onnx import to_onnx

        converted = to_onnx(model, initial_types=inputs.types(), options={"zipmap": False} if is_classifier(model) else None)
    except Exception as error:  # Converters raise many types.
        raise _Unfit(f"it cannot be converted to ONNX ({_first_line(error)})") from None
    _rename_missing_categories(converted, inputs)
    graph: bytes = converted.SerializeToString()
    try:
        return graph, _verify(model, _runner(graph, inputs), inputs, records)
    except ImportError:
        return graph, "its conversion to ONNX cannot be verified without onnxruntime"


def _rename_missing_categories(converted: Any, inputs: Inputs) -> None:
    """Make encoders recognize a missing string, which Weir passes as "". skl2onnx expects "nan" or "None"."""
    known = {value for values in inputs.categories.values() for value in values}
    spellings = {str(value).encode() for value in inputs.missing.values() if str(value) not in known}
    for node in converted.graph.node:
        for attribute in node.attribute:
            if attribute.name in ("cats_strings", "keys_strings") and b"" not in attribute.strings:
                attribute.strings[:] = [b"" if value in spellings else value for value in attribute.strings]


def _first_line(error: Exception) -> str:
    return str(error).strip().partition("\n")[0][:300]


def _runner(graph: bytes, inputs: Inputs) -> Callable[[list[Any]], list[Any]]:
    """Return the equivalent of `Predictor.predict` for an ONNX file."""
    import onnxruntime

    def run(sent: list[Any]) -> list[Any]:
        try:
            options = onnxruntime.SessionOptions()
            options.log_severity_level = 4  # Errors are also raised.
            session = onnxruntime.InferenceSession(graph, options)
            with np.errstate(invalid="ignore", over="ignore"):
                arrays = [values.astype(inputs.dtype(i))[:, None] for i, values in zip(inputs.used, sent, strict=True)]
            arrays = arrays if inputs.separate else [np.hstack(arrays)]
            *labels, values = session.run(None, {port.name: array for port, array in zip(session.get_inputs(), arrays, strict=True)})
            return [*labels, np.reshape(values, (len(sent[0]), -1))]
        except Exception as error:  # onnxruntime's errors have no common base.
            raise _Unfit(f"its conversion to ONNX does not run ({_first_line(error)})") from None

    return run


def _verify(model: Any, run: Callable[[list[Any]], list[Any]], inputs: Inputs, records: Records | None) -> str:
    """Return why a conversion is in doubt, or "" if it is verified. Raise _Unfit if it is plainly wrong."""

    def compare(sent: list[Any], want: list[Any], title: str, tolerance: float, max_gross: float = 0) -> str:
        got = run(sent)
        if not (share := share_different(got, want, tolerance)):
            return ""
        doubt = f"its conversion to ONNX predicts differently for {round(share * len(sent[0]))} of {len(sent[0])} {title}"
        if share_different(got[-1:], want[-1:], GROSS) > max_gross:
            raise _Unfit(doubt)
        return doubt

    if records is None or len(records.sent[0]) < MIN_RECORDS:
        sent = inputs.synthesize()
        if want := _try_predict(Predictor(model, [*map(inputs.column, inputs.used)], bool(inputs.names)), sent):
            compare(sent, want, "synthetic records", GROSS, MAX_DIFFERENT)
        return f"its conversion to ONNX cannot be verified without {MIN_RECORDS} real records; {REFERENCE}"
    if doubt := compare(records.sent, records.want, "real records", TOLERANCE):
        return doubt
    if _rounding_matters(model):
        return "ONNX rounds to float32, which can move a new record across one of the model's thresholds"
    # No convertible step distinguishes integers from floats, and the variations would need almost one call per record.
    predictor = Predictor(model, records.columns, bool(inputs.names), coupled=True)
    for title, sent in _variations(records):
        if (want := _try_predict(predictor, sent)) and (doubt := compare(sent, want, f"records with {title}", TOLERANCE)):
            return doubt
    return ""


def _rounding_matters(model: Any) -> bool:
    """Report whether a model compares float64 values with thresholds.

    No sample verifies that. A threshold lies midway between two training values, which is where new values of a column with
    ties often fall. Decision trees round to float32 themselves, so they are exact unless an earlier step computes.
    """
    from sklearn.compose import ColumnTransformer
    from sklearn.impute import SimpleImputer
    from sklearn.pipeline import Pipeline
    from sklearn.preprocessing import FunctionTransformer, OneHotEncoder, OrdinalEncoder

    # These steps only select or replace values. skl2onnx converts no FunctionTransformer but the identity.
    copying = (Pipeline, ColumnTransformer, FunctionTransformer, OneHotEncoder, OrdinalEncoder, SimpleImputer)
    parts = list(estimators(model))
    if any(hasattr(part, name) for part in parts for name in FLOAT64_THRESHOLDS):
        return True
    computes = any(hasattr(part, "transform") and not isinstance(part, copying) for part in parts)
    return computes and any(hasattr(part, "tree_") for part in parts)


def _variations(records: Records) -> Iterator[tuple[str, list[Any]]]:
    """Yield the records with values that requests can have, although the table may not. A model may reject only some of them."""
    random = np.random.default_rng(0)
    for title, datatype, value in (
        ("missing numbers", "FP64", np.nan),
        ("missing strings", "BYTES", ""),
        ("new strings", "BYTES", "?new?"),
    ):
        if any(column.datatype == datatype for column in records.columns):
            yield (
                title,
                [
                    np.where(random.random(len(values)) < MISSING, np.array(value, values.dtype), values)
                    if column.datatype == datatype
                    else values
                    for column, values in zip(records.columns, records.sent, strict=True)
                ],
            )


def _try_predict(predictor: Predictor, sent: list[Any]) -> list[Any] | None:
    try:
        return predictor.predict(sent)
    except Exception:  # Steps raise many types.
        return None


def _save_pipeline(model: Any, inputs: Inputs, records: Records | None, directory: Path, manifest: dict[str, Any]) -> None:
    """Write the files of the runtime sklearn, after testing that the model predicts the same from a request."""
    try:
        content, objects = pipeline.dump(model)
    except ImportError:
        raise
    except Exception as error:  # Reducers raise many types.
        raise _Unfit(f"cannot be pickled ({_first_line(error)}); remove that object from its steps") from None
    inputs.add_nested(model)
    columns, sent = (records.columns, records.sent) if records else ([*map(inputs.column, inputs.used)], inputs.synthesize(mild=True))
    predictor = Predictor(model, columns, bool(inputs.names), coupled=True)
    try:
        json.dumps([column.categories for column in columns])
        got = predictor.predict(sent)
    except Exception as error:  # Steps raise many types.
        advice = "fit it on columns of numbers, strings and times" if records else REFERENCE
        raise _Unfit(f"rejects the records of a request ({_first_line(error)}); {advice}") from None
    if records and share_different(got, records.want, TOLERANCE):
        raise _Unfit(
            "predicts differently for the records of a request; use no random step, give each column one type, and write its "
            "missing values in one way, since a request does not distinguish None, NaN and the empty string"
        )
    _mark_strict(predictor, sent, got)
    rows = verification.choose(records) if records else np.arange(0)
    classes, is_coupled = classes_of(model), _is_coupled(predictor, sent, got, rows)
    if records and is_coupled and len(rows):  # The verification records are replayed as one batch.
        chosen = [values[rows] for values in sent]
        if want := _try_predict(predictor, chosen):
            batch = dataclasses.replace(records, sent=chosen, want=want)
            verification.write(directory, model, batch, range(len(rows)) if np.isfinite(want[-1]).all() else ())
    elif records:
        verification.write(directory, model, records, rows)
    if records:
        _drop_categories(dataclasses.replace(predictor, coupled=is_coupled), records, rows)
    if kept := [column.name for column in columns if column.categories]:
        manifest["note"] += (
            f"; its predictions depend on the list of categories of {', '.join(kept)}, so that list is part of the model, "
            "and anyone who can pull the model can read it"
        )
    manifest |= _environment(predictor, objects)
    datatypes = {column.datatype for column in columns}
    manifest |= {
        "named": predictor.named,
        "columns": [
            {key: value for key, value in vars(column).items() if value or key not in ("strict", "local", "storage", "rebuilt")}
            for column in columns
        ],
        "coupled": is_coupled,
        # The inputs and outputs are those that a conversion would have, so that clients work with either.
        "inputs": [_port(column.name, column.datatype, 1) for column in columns]
        if inputs.separate or len(datatypes) > 1
        else [_port("X", datatypes.pop(), len(columns))],
        "outputs": [_port("label", "BYTES"), _port("probabilities", "FP64", len(classes))]
        if classes
        else [_port("variable", "FP64", got[-1].shape[1])],
        "classes": classes,
    }
    (directory / pipeline.PICKLE_FILE).write_bytes(content)
    (directory / pipeline.PINS_FILE).write_text(pipeline.pins(manifest["packages"]), "utf-8")
    (directory / pipeline.MANIFEST_FILE).write_text(json.dumps(manifest, indent=1), "utf-8")


def _environment(predictor: Predictor, objects: list[Any]) -> dict[str, Any]:
    """Return the versions and global settings of the manifest. It clears `Column.storage` where those make it redundant."""
    columns, has_estimators = predictor.columns, any(is_instance(value, "sklearn.base", "BaseEstimator") for value in objects)
    has_strings = predictor.named and any(column.datatype == "BYTES" and not column.dtype.startswith("datetime64") for column in columns)
    settings = pipeline.global_settings(objects, has_strings)
    if not has_estimators:
        settings.pop("sklearn", None)
    storage = settings.get("pandas", {}).get("mode.string_storage")
    for column in columns:
        column.storage = column.storage if storage and column.storage != storage else ""
    needed = {
        "sklearn": has_estimators,
        "scipy": has_estimators,
        "pandas": predictor.named,
        "pyarrow": "pyarrow" in (storage, *(column.storage for column in columns)),
    }
    modules = [name for name, is_needed in needed.items() if is_needed]
    if output := settings.get("sklearn", {}).get("transform_output"):  # pandas or polars
        modules.append(output)
    manifest: dict[str, Any] = {"python": pipeline.PYTHON, "packages": pipeline.libraries(objects, modules)}
    is_newer = has_own_predict(predictor.model) or lacks_probabilities(predictor.model)
    if settings or is_newer or any(column.local or column.rebuilt for column in columns):
        manifest |= {"format": FORMAT, "settings": settings}
    return manifest


def _mark_strict(predictor: Predictor, sent: list[Any], want: list[Any]) -> None:
    """Set `Column.strict` if the model notices that nullable columns are floats, or that pandas chooses the unit of times."""
    loose = list(predictor.columns)
    for i, column in enumerate(loose if predictor.named else ()):
        if pipeline.NULLABLE.fullmatch(column.dtype):
            loose[i] = dataclasses.replace(column, dtype="float32" if column.dtype == "Float32" else "float64")
        elif column.dtype.startswith("datetime64"):
            import pandas

            unit = pandas.to_datetime(sent[i], format="ISO8601", utc=True).unit
            loose[i] = dataclasses.replace(column, dtype=re.sub(r"\[\w+", f"[{unit}", column.dtype, count=1))
    if loose != predictor.columns:
        got = _try_predict(dataclasses.replace(predictor, columns=loose), sent)
        for column, other in zip(predictor.columns, loose, strict=True):
            column.strict = column != other and (got is None or share_different(got, want, TOLERANCE) > 0)


def _drop_categories(predictor: Predictor, records: Records, chosen: Any) -> None:
    """Remove the categories of each column whose predictions do not need them, since they are values of the user's table."""
    original = dataclasses.replace(predictor, columns=list(predictor.columns))
    for i, column in enumerate(original.columns):
        if not column.categories:
            continue
        import pandas

        rebuilt = dataclasses.replace(column, dtype=str(pandas.Index(column.categories).dtype), categories=None, rebuilt=True)
        # A batch often has all categories in their fitted order, so also change every code.
        shifted = dataclasses.replace(column, categories=[*column.categories[1:], column.categories[0]])
        trials = [
            dataclasses.replace(predictor, columns=[*predictor.columns[:i], other, *predictor.columns[i + 1 :]])
            for other in (rebuilt, shifted)
        ]
        if all(_agree(original, trials, sent) for sent in _category_batches(records.sent, i, column, chosen)):
            predictor.columns[i] = rebuilt


def _category_batches(sent: list[Any], index: int, column: Column, chosen: Any) -> Iterator[list[Any]]:
    """Yield the records, every category of one column, single records, and a missing and an unseen value in that column."""

    def with_values(values: list[Any]) -> list[Any]:
        return [np.array(values, other.dtype) if i == index else np.resize(other, len(values)) for i, other in enumerate(sent)]

    yield sent
    is_text = column.datatype == "BYTES"
    yield with_values([str(value) if is_text else value for value in column.categories or ()])
    for row in chosen:
        yield [values[[row]] for values in sent]
    unusual: dict[str, list[Any]] = {"BYTES": ["", "?new?"], "FP64": [np.nan, 54321], "INT64": [54321]}
    for value in unusual[column.datatype]:
        yield with_values([value])


def _agree(original: Predictor, trials: list[Predictor], sent: list[Any]) -> bool:
    """Report whether all predictors give the same results for a batch, or all reject it."""
    want = _try_predict(original, sent)
    results = (_try_predict(trial, sent) for trial in trials)
    return all(got is want if got is None or want is None else not share_different(got, want, TOLERANCE) for got in results)


def _is_coupled(predictor: Predictor, sent: list[Any], want: list[Any], chosen: Any) -> bool:
    """Report whether the predictions change if the first and the chosen records run alone, or if the records are grouped by their types."""
    predictor = dataclasses.replace(predictor, coupled=False)
    scale = 1e-4 * np.abs(np.nan_to_num(want[-1])).max()  # allows for float32
    for rows in (*(slice(i, i + 1) for i in {*range(min(len(sent[0]), 4)), *chosen}), slice(MIN_RECORDS)):
        got = _try_predict(predictor, [values[rows] for values in sent])
        if got is None or not np.allclose(got[-1], want[-1][rows], 0, scale, equal_nan=True):
            return True
    return False


def _port(name: str, datatype: str, *shape: int) -> dict[str, Any]:
    return {"name": name, "datatype": datatype, "shape": shape}
