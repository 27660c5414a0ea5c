"""The pipeline stages of a Hugging Face causal language model."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import torch
from torch import Tensor

from weir.training.errors import UserError

_GPT2 = "GPT2LMHeadModel"
_CLASSES = (_GPT2, "LlamaForCausalLM", "Qwen2ForCausalLM", "Qwen3ForCausalLM")
_IGNORED = -100  # the label of a token that is not predicted
_BY_HAND = "write the stages yourself (see docs/guides/pipelines.md)"

_Flow = tuple[Tensor, Tensor | None, Tensor | None]  # the hidden states, the attention mask and the labels


def causal_lm_stages(network: torch.nn.Module) -> list[torch.nn.Module]:
    """Return the pipeline stages of a Hugging Face causal language model: the embeddings, each block, and the head.

    The first stage takes `input_ids`, `attention_mask` and `labels`, as the model does. The last returns the mean loss and
    the number of predicted tokens, or the logits if there are no labels. Before training, Weir compares both with the model's
    own `forward` on a few records. The job fails if they differ, or if the model has a feature that the stages lack.

    Example:
        def pipeline_stages(self):
            return weir.causal_lm_stages(self.network)

    Args:
        network: A `GPT2LMHeadModel`, `LlamaForCausalLM`, `Qwen2ForCausalLM` or `Qwen3ForCausalLM`, with or without PEFT's LoRA.

    Returns:
        The stages, which share their parameters with the model.
    """
    model = _unwrap(network)
    _check_supported(model)
    is_eager = model.config._attn_implementation == "eager"
    if type(model).__name__ == _GPT2:
        body = model.transformer
        blocks = [Block(layer, None, is_eager=is_eager) for layer in body.h]
        return [Embeddings(network, body.wte, body.wpe, body.drop), *blocks, Head(body.ln_f, model.lm_head)]
    body = model.model
    blocks = [Block(layer, body.rotary_emb, is_eager=is_eager) for layer in body.layers]
    return [Embeddings(network, body.embed_tokens, None, torch.nn.Identity()), *blocks, Head(body.norm, model.lm_head)]


def _refusal(problem: str, fix: str = _BY_HAND) -> UserError:
    return UserError(f"weir.causal_lm_stages: {problem}; {fix}")


def _unwrap(network: Any) -> Any:
    """Return the model inside a PEFT wrapper. LoRA replaces layers, whereas other methods may need the wrapper's `forward`."""
    for config in getattr(network, "peft_config", {}).values():
        if config.peft_type != "LORA" or getattr(config, "alora_invocation_tokens", None):
            raise _refusal(f"this {type(config).__name__} is not supported", "use plain LoRA, or " + _BY_HAND)
    return network.get_base_model() if type(network).__module__ == "peft.peft_model" else network


def _check_supported(model: Any) -> None:
    """Refuse other models, and the settings whose effect a comparison on a few short records could miss."""
    kind = type(model)
    if kind.__name__ not in _CLASSES or not kind.__module__.startswith("transformers.models."):
        raise _refusal(f"unknown model class {kind.__module__}.{kind.__name__} (supported: {', '.join(_CLASSES)})")
    config = model.config
    if config._attn_implementation not in ("sdpa", "eager"):
        raise _refusal(f"{config._attn_implementation} is not supported", 'load the model with attn_implementation="sdpa"')
    if any(layer != "full_attention" for layer in getattr(config, "layer_types", None) or []):
        raise _refusal("sliding window attention is not supported")
    if getattr(config, "add_cross_attention", False):
        raise _refusal("cross-attention is not supported")
    if kind.__name__ != _GPT2 and (rope := model.model.rotary_emb.rope_type) not in ("default", "linear", "llama3", "yarn"):
        raise _refusal(f"the rotary embedding of the type {rope} is not supported")


def _positions(hidden: Tensor) -> Tensor:
    return torch.arange(hidden.shape[1], device=hidden.device).unsqueeze(0)


class Embeddings(torch.nn.Module):
    """The first stage."""

    def __init__(
        self, network: torch.nn.Module, tokens: torch.nn.Module, positions: torch.nn.Module | None, dropout: torch.nn.Module
    ) -> None:
        super().__init__()
        self.tokens, self.positions, self.dropout = tokens, positions, dropout
        self._call_network = network.__call__  # As an attribute, the network would become a part of this stage.

    def forward(self, input_ids: Tensor, attention_mask: Tensor | None = None, labels: Tensor | None = None, **others: Any) -> _Flow:
        if others:
            raise _refusal(f"unknown input {min(others)}", "return only input_ids, attention_mask and labels from prepare")
        if attention_mask is not None and attention_mask.shape != input_ids.shape:
            raise _refusal(f"attention_mask has the shape {list(attention_mask.shape)}", "give it one value for each token")
        hidden = self.tokens(input_ids)
        if self.positions is not None:
            hidden = hidden + self.positions(_positions(hidden))
        return self.dropout(hidden), attention_mask, labels

    def compare(
        self,
        staged: Callable[..., Any],
        input_ids: Tensor,
        attention_mask: Tensor | None = None,
        labels: Tensor | None = None,
        **others: Any,
    ) -> None:
        """Refuse the model unless `staged`, which runs all stages, agrees with the model's own `forward` on a batch."""
        logits = staged(input_ids, attention_mask, **others)
        own = self._call_network(input_ids=input_ids, attention_mask=attention_mask, labels=labels, use_cache=False, return_dict=True)
        tolerance = max(1e-4, 4 * torch.finfo(own.logits.dtype).eps)
        _require_close("logits", logits, own.logits, tolerance)
        if labels is not None:
            _require_close("loss", staged(input_ids, attention_mask, labels)[0], own.loss, tolerance)


def _require_close(name: str, staged: Any, own: Tensor, tolerance: float) -> None:
    """Compare two results, with a tolerance relative to the largest value."""
    limit = tolerance * float(own.nan_to_num(0, 0, 0).abs().max())
    has_shape = isinstance(staged, Tensor) and staged.shape == own.shape
    if not has_shape or not torch.allclose(staged, own, rtol=0, atol=limit, equal_nan=True):
        fix = "return the stages unchanged, and remove hooks and patches from the model, or " + _BY_HAND
        raise _refusal(f"the stages and the model's own forward differ in their {name}", fix)


class Block(torch.nn.Module):
    """A decoder layer. It derives the causal mask and the rotary embedding itself, so that they need not travel."""

    def __init__(self, layer: torch.nn.Module, rotary: torch.nn.Module | None, *, is_eager: bool) -> None:
        super().__init__()
        self.layer, self.rotary, self.is_eager = layer, rotary, is_eager

    def forward(self, hidden: Tensor, attention_mask: Tensor | None, labels: Tensor | None) -> _Flow:
        arguments = {"attention_mask": self._causal_mask(hidden, attention_mask)}
        if self.rotary is not None:
            arguments["position_embeddings"] = self.rotary(hidden, _positions(hidden))
        result = self.layer(hidden, **arguments)
        hidden = result[0] if isinstance(result, tuple) else result  # Older versions of Transformers return a tuple.
        return hidden, attention_mask, labels

    def _causal_mask(self, hidden: Tensor, attention_mask: Tensor | None) -> Tensor | None:
        """Return the mask in the form that the layer's attention expects. SDPA is causal without one, and faster."""
        if not self.is_eager and (attention_mask is None or attention_mask.all()):
            return None
        length = hidden.shape[1]
        visible = torch.ones(1, 1, length, length, dtype=torch.bool, device=hidden.device).tril()
        if attention_mask is not None:
            visible = visible & attention_mask.bool()[:, None, None, :]
        if self.is_eager:
            return hidden.new_zeros(visible.shape).masked_fill(~visible, torch.finfo(hidden.dtype).min)
        return visible


class Head(torch.nn.Module):
    """The last stage. With labels, it computes only the logits that the loss needs."""

    def __init__(self, norm: torch.nn.Module, head: torch.nn.Module) -> None:
        super().__init__()
        self.norm, self.head = norm, head

    def forward(self, hidden: Tensor, _attention_mask: Tensor | None, labels: Tensor | None) -> Any:
        if labels is None:
            return self.head(self.norm(hidden))
        predicts = labels[:, 1:] != _IGNORED  # Each position predicts the next token.
        logits = self.head(self.norm(hidden[:, :-1][predicts]))
        return torch.nn.functional.cross_entropy(logits.float(), labels[:, 1:][predicts]), predicts.sum()
