"""Run a pickled model: `python -m weir.runtime.sklearn`."""

from __future__ import annotations

import contextlib
import json
import os
import pickle
from importlib import metadata
from pathlib import Path

from weir._task import messages
from weir.fitted.pipeline import MANIFEST_FILE, PICKLE_FILE, PYTHON, Column, Predictor, applied
from weir.runtime import Array, Refusal, serve


class Pipeline:
    def __init__(self, directory: Path, _settings: dict[str, str]) -> None:
        self.manifest = manifest = json.loads((directory / MANIFEST_FILE).read_text("utf-8"))
        check_versions(manifest["python"], manifest["packages"])
        self.settings = manifest.get("settings", {})
        with applied(self.settings):
            model = pickle.loads((directory / PICKLE_FILE).read_bytes())
        self.predictor = Predictor(model, [Column(**column) for column in manifest["columns"]], manifest["named"], manifest["coupled"])
        with contextlib.suppress(ImportError):  # threadpoolctl may be missing without scikit-learn.
            from threadpoolctl import threadpool_limits

            threadpool_limits(int(os.environ.get("WEIR_THREADS", "1")))  # It affects the libraries that are loaded by now.

    def describe(self) -> messages.LoadResponse:
        return {"inputs": self.manifest["inputs"], "outputs": self.manifest["outputs"], "classes": self.manifest["classes"]}

    def run(self, inputs: list[Array]) -> list[Array]:
        sent = [column for matrix in inputs for column in matrix.T]
        try:
            return self._predict(sent)
        except Exception as error:
            if not isinstance(error, (ValueError, TypeError, KeyError)) and type(error).__name__ != "CatBoostError":
                raise
            raise Refusal(self._explain(sent, error)) from error

    def _predict(self, sent: list[Array]) -> list[Array]:
        with applied(self.settings):
            return self.predictor.predict(sent)

    def _rejection(self, sent: list[Array], start: int, stop: int) -> Exception | None:
        try:
            self._predict([values[start:stop] for values in sent])
        except Exception as error:  # Steps raise many types.
            return error
        return None

    def _explain(self, sent: list[Array], error: Exception) -> str:
        """Return the message for a rejected batch. It bisects the batch, since libraries do not name the record."""
        start, stop, place = 0, len(sent[0]), ""
        if stop > 1 and not self.predictor.coupled:
            while stop - start > 1:
                middle = (start + stop) // 2
                start, stop = (start, middle) if self._rejection(sent, start, middle) else (middle, stop)
            if alone := self._rejection(sent, start, stop):
                error, place = alone, f"record {stop} of {len(sent[0])}: "
        if type(error).__name__ == "CatBoostError" and (place or len(sent[0]) == 1):  # CatBoost identifies columns only by position.
            pairs = zip(self.predictor.columns, sent, strict=True)
            if missing := [column.name for column, values in pairs if values[start] == "" or values[start] != values[start]]:
                place += f"with no value for {', '.join(missing)}: "
        return place + str(error).strip().partition("\n")[0]


def check_versions(python: str, packages: dict[str, str]) -> None:
    """Refuse other versions than those that the model was fitted with, in which a pickle can load and predict wrongly."""
    if python != PYTHON:
        raise RuntimeError(f"the model was fitted with Python {python}, but this environment has {PYTHON}; set that version")
    for name, version in packages.items():
        installed = next((found.version for found in metadata.distributions(name=name)), "none")
        if installed != version:
            raise RuntimeError(f"the model was fitted with {name} {version}, but this environment has {installed}; require that version")


if __name__ == "__main__":
    serve(Pipeline)
