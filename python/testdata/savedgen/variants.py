"""The settings to vary. A test fails if a library writes a key that is neither in VARIANTS nor in FIXED."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

CONFIG = "config.json"
TOKENIZER = "tokenizer_config.json"
PROCESSOR = "preprocessor_config.json"
MODEL = "config_sentence_transformers.json"
TRANSFORMER = "sentence_bert_config.json"
MODULES = "modules.json"
POOLING = "1_Pooling/config.json"
NORMALIZE = "2_Normalize/config.json"
CHECKPOINT = "model.ckpt"


@dataclass(frozen=True)
class Variant:
    file: str
    key: str
    value: Any
    is_refused: bool = False

    def __str__(self) -> str:
        return f"{self.file}:{self.key}={str(self.value)[:40]}"


def applied(file: str, **values: Any) -> list[Variant]:
    return [Variant(file, key, value) for key, value in values.items()]


def refused(file: str, **values: Any) -> list[Variant]:
    return [Variant(file, key, value, is_refused=True) for key, value in values.items()]


_NETWORK = applied(
    CONFIG, hidden_act="relu", layer_norm_eps=0.1, attention_probs_dropout_prob=0.5, hidden_dropout_prob=0.5, dtype="bfloat16"
)
_TEXT = [
    *_NETWORK,
    *applied(CONFIG, is_decoder=True, classifier_dropout=0.5, type_vocab_size=3, use_cache=False, tie_word_embeddings=False),
    *applied(CONFIG, pad_token_id=4, bos_token_id=2, eos_token_id=3),
    *applied(TOKENIZER, do_lower_case=False, strip_accents=False, tokenize_chinese_chars=False, model_max_length=9),
    *applied(TOKENIZER, truncation_side="left", padding_side="left"),
    *applied(TOKENIZER, cls_token="[MASK]", sep_token="[MASK]", unk_token="[MASK]", pad_token="[MASK]", mask_token="[SEP]"),
    *refused(CONFIG, auto_map={"AutoModel": "code.Model"}),
]
_HEAD = [
    *applied(CONFIG, id2label={0: "low", 1: "middle", 2: "high"}, problem_type="single_label_classification"),
    *applied(CONFIG, id2label={0: "stars"}, problem_type="regression"),
    *applied(CONFIG, problem_type="multi_label_classification"),
]

VARIANTS = {
    "classifier": [
        *_TEXT,
        *_HEAD,
        *refused(CONFIG, sbert_ce_default_activation_function="torch.nn.modules.linear.Identity"),
        *refused(CONFIG, sentence_transformers={"activation_fn": "torch.nn.modules.linear.Identity"}),
    ],
    "encoder": _TEXT,
    "sentence": [
        *_TEXT,
        *applied(MODEL, truncate_dim=3, similarity_fn_name="dot", prompts={"query": "late "}),
        *applied(TRANSFORMER, max_seq_length=6, unpad_inputs=False),
        *applied(POOLING, pooling_mode="cls", include_prompt=False),
        *refused(MODEL, default_prompt_name="query", model_type="SparseEncoder"),
        *refused(TRANSFORMER, do_lower_case=True, transformer_task="fill-mask", module_output_name="sentence_embedding"),
        *refused(TRANSFORMER, modality_config={"text": {"method": "forward", "method_output_name": "pooler_output"}}),
        *refused(TRANSFORMER, processing_kwargs={"text": {"max_length": 4}}, model_args={"weights_only": False}),
        *refused(TRANSFORMER, query_length=4, document_length=4, query_expansion={"length": 8}),
        *refused(MODULES, type="sentence_transformers.models.Dense", path="other"),
        *refused(POOLING, pooling_mode="max"),
        *refused(POOLING, pooling_mode=["mean", "cls"]),
        *refused(NORMALIZE, module_input_name="token_embeddings", module_output_name="normalized"),
    ],
    "image": [
        *_NETWORK,
        *_HEAD,
        *applied(CONFIG, qkv_bias=False, encoder_stride=8, pooler_act="relu", pooler_output_size=4),
        *applied(PROCESSOR, image_mean=[0.1, 0.2, 0.3], image_std=[0.9, 0.8, 0.7], resample=0, rescale_factor=0.01),
        *applied(PROCESSOR, do_normalize=False, do_rescale=False),
        *refused(PROCESSOR, do_resize=False),
    ],
    "lightning": [
        # A value is a class of nets.py and its arguments.
        Variant(CHECKPOINT, "hyper_parameters", ("Net", {"hidden": 5, "activation": "tanh", "scale": 10.0})),
        Variant(CHECKPOINT, "hyper_parameters", ("Shifted", {})),
        Variant(CHECKPOINT, "hparams_name", ("Grouped", {"options": {"scale": 4.0}})),
    ],
}

# Keys that have no default, that every generated model sets to another value, or that follow from others.
FIXED = {
    CONFIG: """architectures model_type transformers_version vocab_size hidden_size intermediate_size num_hidden_layers
        num_attention_heads max_position_embeddings initializer_range label2id add_cross_attention image_size patch_size num_channels""",
    TOKENIZER: "tokenizer_class backend is_local local_files_only",
    PROCESSOR: "image_processor_type size",
    MODEL: "__version__",
    MODULES: "idx name",
    POOLING: "embedding_dimension",
    CHECKPOINT: "pytorch-lightning_version state_dict epoch global_step loops callbacks optimizer_states lr_schedulers",
}


def combinations(kind: str) -> list[list[Variant]]:
    """Distribute a kind's variants over few models. A refused variant is alone, and a model has one value for each key."""
    groups: list[list[Variant]] = []
    for variant in (variant for variant in VARIANTS[kind] if not variant.is_refused):
        group = next((group for group in groups if not any(_conflict(variant, other) for other in group)), None)
        if group is None:
            groups.append([variant])
        else:
            group.append(variant)
    return groups + [[variant] for variant in VARIANTS[kind] if variant.is_refused]


def _conflict(a: Variant, b: Variant) -> bool:
    """Report whether one variant would replace or hide the other."""
    if {a.key, b.key} in ({"is_decoder", "pooling_mode"}, {"max_seq_length", "model_max_length"}):
        return True
    is_switch = a.key.startswith("do_") != b.key.startswith("do_")
    return a.file == b.file and (a.key == b.key or a.file == CHECKPOINT or (a.file == PROCESSOR and is_switch))
