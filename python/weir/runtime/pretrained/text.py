"""Text classifiers and text encoders."""

from __future__ import annotations

import abc
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import torch
import transformers

from weir._task import messages
from weir.runtime import Array, Refusal
from weir.runtime.pretrained import loading
from weir.runtime.pretrained.head import Head, scores_of
from weir.runtime.pretrained.pooling import Pooling

_MAX_TOKENS = 8192  # per text, also for a model that accepts more
_BATCH_TOKENS = 4096
_BATCH_PADDING = 64  # tokens, which cost about as much as another forward pass
_PADDING_TOLERANCE = 5e-6
_SAMPLES = ("good", "The parcel was late, but the staff were kind.", "Ça ne marche pas: 0/10", "bad " * 40)


class _TextModel(abc.ABC):
    """A model whose result for a text does not depend on the other texts of a request."""

    def __init__(self, model: Any, directory: Path, settings: dict[str, str]) -> None:
        self._model = model
        self._tokenizer = _load_tokenizer(directory)
        self._truncation = {"truncation": True, "max_length": _max_length(model, self._tokenizer, directory)}
        self._is_registered = bool(settings)
        self._pads = settings["padding"] == "true" if settings else self._ignores_padding()

    @abc.abstractmethod
    def _forward(self, inputs: Any, lengths: Sequence[int]) -> torch.Tensor:
        """Return one row for each text of a batch."""

    @abc.abstractmethod
    def _library_prediction(self, text: str) -> list[float]:
        """Return the result of the library's pipeline."""

    def _describe_input(self) -> messages.LoadResponse:
        description: messages.LoadResponse = {
            "inputs": [{"name": "text", "datatype": "BYTES", "kind": "raw_text"}],
            "settings": {"padding": str(self._pads).lower()},
        }
        if not self._is_registered:
            description["verification"] = {"records": [{"inputs": [s], "prediction": self._library_prediction(s)} for s in _SAMPLES]}
        return description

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
        model = loading.load_model(transformers.AutoModelForSequenceClassification, directory)
        self._head = Head(model.config)
        super().__init__(model, directory, settings)

    def describe(self) -> messages.LoadResponse:
        return self._describe_input() | self._head.describe()

    def run(self, inputs: list[Array]) -> list[Array]:
        return self._head.outputs(self._predict(inputs[0]))

    def _forward(self, inputs: Any, lengths: Sequence[int]) -> torch.Tensor:
        logits: torch.Tensor = self._model(**inputs).logits
        return logits

    def _library_prediction(self, text: str) -> list[float]:
        pipeline = loading.pipeline(loading.Task.TEXT_CLASSIFICATION, self._model, tokenizer=self._tokenizer)
        return scores_of(pipeline([text], top_k=None, **self._truncation)[0])


class Encoder(_TextModel):
    def __init__(self, directory: Path, settings: dict[str, str]) -> None:
        self._pooling = Pooling(directory)
        super().__init__(loading.load_model(transformers.AutoModel, directory, optional=("pooler.",)), directory, settings)

    def describe(self) -> messages.LoadResponse:
        return self._describe_input() | {"outputs": [{"name": "embedding", "datatype": "FP32"}]}

    def run(self, inputs: list[Array]) -> list[Array]:
        return [self._predict(inputs[0]).numpy()]

    def _forward(self, inputs: Any, lengths: Sequence[int]) -> torch.Tensor:
        states = self._model(**inputs).last_hidden_state
        return torch.stack([self._pooling(tokens[:length]) for tokens, length in zip(states, lengths, strict=True)])

    def _library_prediction(self, text: str) -> list[float]:
        pipeline = loading.pipeline(loading.Task.TEXT_ENCODING, self._model, tokenizer=self._tokenizer)
        return self._pooling(pipeline(text, return_tensors=True, tokenize_kwargs=dict(self._truncation))[0]).tolist()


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
    return int(min(limit for limit in (positions, chosen, _MAX_TOKENS) if limit > 0))
