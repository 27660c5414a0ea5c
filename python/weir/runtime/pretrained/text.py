"""Text classifiers and text encoders."""

from __future__ import annotations

import abc
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import torch
import transformers

from weir._task import messages
from weir.runtime import Array, Refusal, saved
from weir.runtime.pretrained import loading, sentence
from weir.runtime.pretrained.head import Head, scores_of
from weir.runtime.pretrained.pooling import Pooling

_MAX_TOKENS = 8192  # per text, also for a model that accepts more
_MAX_PROBE_WORDS = 1024  # for a text that shows the effect of a setting on truncation
_BATCH_TOKENS = 4096
_BATCH_PADDING = 64  # tokens, which cost about as much as another forward pass
_PADDING_TOLERANCE = 5e-6
_SAMPLES = ("good", "The parcel was late, but the staff were kind.", "Ça ne marche pas: 0/10", "bad " * 40)


class _TextModel(abc.ABC):
    """A model whose result for a text does not depend on the other texts of a request."""

    def __init__(self, model: Any, directory: Path, settings: dict[str, str], report: saved.Report) -> None:
        self._model = model
        self._directory = directory
        self._report = report
        self._tokenizer = _load_tokenizer(directory)
        limit = _max_length(model, self._tokenizer, directory)
        if limit > _MAX_TOKENS:
            report.notes.append(f"texts are truncated at {_MAX_TOKENS:,} tokens, although the model and its tokenizer accept more")
        self._max_length = min(limit, _MAX_TOKENS)
        self._truncation = {"truncation": True, "max_length": self._max_length}
        self._pads = settings["padding"] == "true" if report.is_registered else self._ignores_padding()

    @abc.abstractmethod
    def _forward(self, inputs: Any, lengths: Sequence[int]) -> torch.Tensor:
        """Return one row for each text of a batch."""

    @abc.abstractmethod
    def _library_predictions(self) -> list[list[float]]:
        """Return the library's results for the samples."""

    def _describe_input(self) -> messages.LoadResponse:
        description: messages.LoadResponse = {
            "inputs": [{"name": "text", "datatype": "BYTES", "kind": "raw_text"}],
            "settings": {"padding": str(self._pads).lower()},
        }
        if not self._report.is_registered:
            results = zip(_SAMPLES, self._library_predictions(), strict=True)
            description["verification"] = {"records": [{"inputs": [text], "prediction": result} for text, result in results]}
        return self._report.add_to(description)

    def _ignores_padding(self) -> bool:
        """Test for what some architectures lack, as do decoders without a padding token."""
        alone = self._rows(_SAMPLES, 0)
        try:
            padded = self._rows(_SAMPLES, _BATCH_TOKENS)
        except ValueError:
            return False
        return bool((padded - alone).abs().max() <= _PADDING_TOLERANCE * max(1, float(alone.abs().max())))

    def _predict(self, texts: Array) -> torch.Tensor:
        return self._rows(texts.tolist(), _BATCH_PADDING if self._pads else 0)

    def _rows(self, texts: Sequence[str], max_padding: int) -> torch.Tensor:
        encoded = self._tokenizer(list(texts), **self._truncation)
        lengths = [len(ids) for ids in encoded["input_ids"]]
        if 0 in lengths:
            raise Refusal(f"text {lengths.index(0) + 1} is empty, and the model needs at least one token")
        rows: dict[int, torch.Tensor] = {}
        for batch in batches(lengths, max_padding):
            fields = {name: [values[i] for i in batch] for name, values in encoded.items()}
            inputs = self._tokenizer.pad(fields, padding=len(batch) > 1, padding_side="right", return_tensors="pt")
            rows.update(zip(batch, self._forward(inputs, [lengths[i] for i in batch]), strict=True))
        return torch.stack([rows[i] for i in range(len(texts))])


class Classifier(_TextModel):
    def __init__(self, directory: Path, settings: dict[str, str]) -> None:
        report = saved.Report(settings)
        sentence.refuse_reranker(directory, report)
        model = loading.load_model(transformers.AutoModelForSequenceClassification, directory)
        self._head = Head(model.config)
        report.notes += self._head.notes
        super().__init__(model, directory, settings, report)

    def describe(self) -> messages.LoadResponse:
        return self._describe_input() | self._head.describe()

    def run(self, inputs: list[Array]) -> list[Array]:
        return self._head.outputs(self._predict(inputs[0]))

    def _forward(self, inputs: Any, lengths: Sequence[int]) -> torch.Tensor:
        logits: torch.Tensor = self._model(**inputs).logits
        return logits

    def _library_predictions(self) -> list[list[float]]:
        pipeline = loading.pipeline(loading.Task.TEXT_CLASSIFICATION, self._directory)
        return [scores_of(result) for result in pipeline(list(_SAMPLES), top_k=None, **self._truncation)]


class Encoder(_TextModel):
    def __init__(self, directory: Path, settings: dict[str, str]) -> None:
        report = saved.Report(settings)
        self._settings = sentence.Settings(directory, report)
        self._pooling = Pooling(directory, self._settings.truncate_dim)
        super().__init__(loading.load_model(transformers.AutoModel, directory, optional=("pooler.",)), directory, settings, report)

    def describe(self) -> messages.LoadResponse:
        return self._describe_input() | {"outputs": [{"name": "embedding", "datatype": "FP32"}]}

    def run(self, inputs: list[Array]) -> list[Array]:
        return [self._predict(inputs[0]).numpy()]

    def _forward(self, inputs: Any, lengths: Sequence[int]) -> torch.Tensor:
        states = self._model(**inputs).last_hidden_state
        return torch.stack([self._pooling(tokens[:length]) for tokens, length in zip(states, lengths, strict=True)])

    def _library_predictions(self) -> list[list[float]]:
        if self._settings.are_present and self._report.verifies:
            words = " ".join(_SAMPLES).split()
            long_text = " ".join(words[i % len(words)] for i in range(min(self._max_length, _MAX_PROBE_WORDS)))
            embeddings = self._settings.verify(_SAMPLES, lambda texts: self._rows(texts, 0), long_text)
            if embeddings is not None:
                return embeddings.tolist()
        pipeline = loading.pipeline(loading.Task.TEXT_ENCODING, self._directory)
        states = (pipeline(text, return_tensors=True, tokenize_kwargs=dict(self._truncation))[0] for text in _SAMPLES)
        return [self._pooling(tokens).tolist() for tokens in states]


def batches(lengths: Sequence[int], max_padding: int) -> Iterator[list[int]]:
    """Group the indices of texts with similar lengths. Each batch has fewer than `max_padding` tokens of padding, or one text."""
    batch: list[int] = []
    tokens = 0
    for i in sorted(range(len(lengths)), key=lengths.__getitem__):
        padded = lengths[i] * len(batch)
        if batch and (padded - tokens >= max_padding or padded + lengths[i] > _BATCH_TOKENS):
            yield batch
            batch, tokens = [], 0
        batch.append(i)
        tokens += lengths[i]
    yield batch


def _load_tokenizer(directory: Path) -> Any:
    advice = "call tokenizer.save_pretrained with the same directory, or pass the tokenizer to Trainer as processing_class"
    try:
        tokenizer = transformers.AutoTokenizer.from_pretrained(directory, **loading.LOCAL)
    except (OSError, TypeError, ValueError) as error:
        raise ValueError(f"cannot load the tokenizer ({error}); {advice}") from None
    has_files = any((directory / name).exists() for name in ("tokenizer.json", *tokenizer.vocab_files_names.values()))
    if tokenizer.vocab_files_names and not has_files:  # The library has made up an empty vocabulary.
        raise ValueError(f"the directory has no tokenizer; {advice}")
    return tokenizer


def _max_length(model: Any, tokenizer: Any, directory: Path) -> int:
    positions = getattr(model.config, "max_position_embeddings", None) or 0
    table = getattr(getattr(model.base_model, "embeddings", None), "position_embeddings", None)
    if (reserved := getattr(table, "padding_idx", None)) is not None:  # RoBERTa's positions start after this index.
        positions -= reserved + 1
    chosen = loading.read_json(directory / "sentence_bert_config.json").get("max_seq_length") or tokenizer.model_max_length
    return int(min((limit for limit in (positions, chosen) if limit > 0), default=_MAX_TOKENS))
