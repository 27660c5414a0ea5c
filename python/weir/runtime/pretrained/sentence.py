"""The files of Sentence Transformers, which Weir interprets itself, so that serving does not need that library."""

from __future__ import annotations

import importlib.metadata
import re
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import torch

from weir.runtime import saved
from weir.runtime.pretrained import loading
from weir.training.errors import brief

MODEL_FILE = "config_sentence_transformers.json"
_TRANSFORMER_FILE = "sentence_bert_config.json"

# A table lists the known keys of a file, each with a test for the values that Weir serves correctly.
_Keys = Mapping[str, Callable[[Any], bool]]


def _anything(value: object) -> bool:
    return True


def _unset(value: object) -> bool:
    return not value


def _one_of(*supported: object) -> Callable[[Any], bool]:
    return lambda value: value in supported


_MODEL_KEYS: _Keys = {
    "__version__": _anything,
    "model_type": _one_of("SentenceTransformer"),
    "prompts": _anything,  # encode applies only the default prompt.
    "default_prompt_name": _unset,
    "similarity_fn_name": _anything,  # It compares embeddings, and does not change them.
    "truncate_dim": lambda value: value is None or (isinstance(value, int) and value > 0),
}
_TRANSFORMER_KEYS: _Keys = {
    "max_seq_length": _anything,
    "do_lower_case": _unset,
    "transformer_task": _one_of("feature-extraction"),
    "modality_config": _one_of({"text": {"method": "forward", "method_output_name": "last_hidden_state"}}),
    "module_output_name": _one_of("token_embeddings"),
    "unpad_inputs": _anything,  # It affects only the speed.
    "query_length": _unset,
    "document_length": _unset,
    "query_expansion": _unset,
    "processing_kwargs": _unset,
    # The library passes these to the loaders of Transformers, where they could enable pickles or name other files.
    "tokenizer_name_or_path": _unset,
    **dict.fromkeys(("model_args", "model_kwargs", "config_args", "config_kwargs", "tokenizer_args", "processor_kwargs"), _unset),
}
_POOLING_KEYS: _Keys = {
    "embedding_dimension": _anything,
    "word_embedding_dimension": _anything,
    "include_prompt": _anything,  # There is no prompt.
    "pooling_mode": _one_of("mean", "cls"),
    "pooling_mode_cls_token": _anything,
    "pooling_mode_mean_tokens": _anything,
    **{f"pooling_mode_{mode}": _unset for mode in ("max_tokens", "mean_sqrt_len_tokens", "weightedmean_tokens", "lasttoken")},
}
_NORMALIZE_KEYS: _Keys = {"module_input_name": _one_of("sentence_embedding"), "module_output_name": _one_of("sentence_embedding", None)}
# The supported modules, in their order, with their directories.
_MODULES = (("Transformer", ""), ("Pooling", "1_Pooling"), ("Normalize", "2_Normalize"))


class Settings:
    """The settings of a text encoder. A directory without modules.json has none."""

    def __init__(self, directory: Path, report: saved.Report) -> None:
        self._directory = directory
        self._report = report
        self._unsupported: list[str] = []
        self._unknown: list[str] = []
        self.truncate_dim: int | None = None
        self.are_present = (directory / "modules.json").exists()
        if not self.are_present:
            return
        self._model = self._review_file(MODEL_FILE, _MODEL_KEYS)
        self._review_modules()
        if report.applies(self._unsupported):
            raise loading.Unsupported(f"Weir does not apply {', '.join(self._unsupported)}", example="encoder")
        if (size := self._model.get("truncate_dim")) and report.applies([saved.describe(MODEL_FILE, "truncate_dim", size)]):
            self.truncate_dim = size
        report.applies(self._unknown, are_known=False)  # A strict import checks them, so that later loads need not warn.
        if prompts := [name for name, prompt in (self._model.get("prompts") or {}).items() if prompt]:
            report.notes.append(
                f"like encode, Weir adds none of the prompts in {MODEL_FILE} ({', '.join(prompts)}); prepend one to the text"
            )

    def _review_file(self, file: str, keys: _Keys) -> dict[str, Any]:
        content: dict[str, Any] = loading.read_json(self._directory / file)
        self._review(file, content, keys)
        return content

    def _review(self, file: str, content: Mapping[str, Any], keys: _Keys) -> None:
        for key, value in content.items():
            if key not in keys:
                self._unknown.append(saved.describe(file, key, value))
            elif not keys[key](value):
                self._unsupported.append(saved.describe(file, key, value))

    def _review_modules(self) -> None:
        modules = loading.read_json(self._directory / "modules.json")
        kinds = [str(module.get("type")).rpartition(".")[2] for module in modules]
        if len(kinds) < 2 or kinds != [kind for kind, _ in _MODULES[: len(kinds)]]:
            self._unsupported.append(saved.describe("modules.json", "type", kinds))
            return
        for module, (_, path) in zip(modules, _MODULES, strict=False):
            keys: _Keys = {
                "type": lambda name: name.startswith("sentence_transformers."),
                "path": _one_of(path),
                **dict.fromkeys(("idx", "name", "kwargs"), _anything),  # kwargs names optional arguments of encode.
            }
            self._review("modules.json", module, keys)
        if not self._review_file(_TRANSFORMER_FILE, _TRANSFORMER_KEYS):  # The library then tries the names of its first releases.
            for file in sorted(self._directory.glob("sentence_*_config.json")):
                self._review_file(file.name, {**_TRANSFORMER_KEYS, "max_seq_length": _unset})
        self._review_file("1_Pooling/config.json", _POOLING_KEYS)
        if "Normalize" in kinds:
            self._review_file("2_Normalize/config.json", _NORMALIZE_KEYS)

    def verify(self, texts: Sequence[str], embed: Callable[[Sequence[str]], torch.Tensor], long_text: str) -> torch.Tensor | None:
        """Return the library's embeddings of some texts, which must equal those of `embed`, or None if it cannot compute them."""
        probes = [*texts, long_text] if self._unknown else texts
        try:
            expected = self._encode(probes)
        except Exception as error:  # The library is optional, and may be older than the model.
            is_missing = isinstance(error, ModuleNotFoundError)
            reason = "Sentence Transformers is not installed" if is_missing else f"Sentence Transformers fails ({brief(error)[:300]})"
            self._report.notes.append(f"the pooling is not verified, because {reason}")
            self._warn_of_unknown(reason)
            return None
        if not saved.agree(embed(probes), expected):
            cause = f", which applies {' or '.join(self._unknown)}" if self._unknown else ""
            raise loading.Unsupported(f"Weir's embeddings differ from those of Sentence Transformers{cause}", example="encoder")
        written_by = (self._model.get("__version__") or {}).get("sentence_transformers", "")
        if _release(written_by) > _release(importlib.metadata.version("sentence-transformers")):
            self._warn_of_unknown(f"the installed Sentence Transformers is older than {written_by}, which saved the model")
        return expected[: len(texts)]

    def _warn_of_unknown(self, reason: str) -> None:
        remedy = "install the version of sentence-transformers that saved the model, and push it again"
        self._report.unchecked(self._unknown, f"cannot check the effect, because {reason}", remedy)

    def _encode(self, texts: Sequence[str]) -> torch.Tensor:
        from sentence_transformers import SentenceTransformer

        options = {"dtype": torch.float32, "weights_only": True}
        model = SentenceTransformer(str(self._directory), device="cpu", model_kwargs=options, **loading.LOCAL)
        return torch.from_numpy(model.encode(list(texts), batch_size=1, show_progress_bar=False))


def refuse_reranker(directory: Path, report: saved.Report) -> None:
    """Refuse a classifier that Sentence Transformers has saved, since it scores pairs of texts with its own activation."""
    model, config = loading.read_json(directory / MODEL_FILE), loading.read_json(directory / "config.json")
    names = [saved.describe(MODEL_FILE, key, model[key]) for key in ("model_type", "activation_fn") if key in model]
    keys = ("sentence_transformers", "sbert_ce_default_activation_function")
    names += [saved.describe("config.json", key, config[key]) for key in keys if config.get(key)]
    if (directory / "modules.json").exists():
        names.append("modules.json")
    if report.applies(names):
        raise loading.Unsupported(
            f"the model is a reranker (CrossEncoder), which scores pairs of texts, since it has {', '.join(names)}; "
            "if it classifies single texts, remove those settings",
            example="reranker",
        )


def _release(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", version)[:2]]
