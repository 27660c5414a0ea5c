"""The runtimes for what scripts save, against the libraries' own predictions."""

import io
import json
import os
import random

import numpy as np
import pytest
import torch
import transformers as hf
from PIL import Image
from torch import nn
from weir.runtime import Refusal, statedict
from weir.runtime.pretrained import head, images, loading, text

WORDS = ["[UNK]", "[PAD]", "[CLS]", "[SEP]", "[MASK]", "good", "bad", "late"]
TINY = {"hidden_size": 8, "num_hidden_layers": 1, "num_attention_heads": 2, "intermediate_size": 8, "initializer_range": 0.5}
TEXTS = ["good", "", "bad late " * 500, "late bad good", "https://example.org/a", "good good"]


@pytest.fixture(autouse=True)
def inference():
    torch.manual_seed(0)
    with torch.no_grad():
        yield


def save_text_model(directory, kind, *, tokenizer=True, **settings):
    kind(kind.config_class(vocab_size=8, max_position_embeddings=34, pad_token_id=1, **TINY, **settings)).save_pretrained(directory)
    if tokenizer:
        hf.BertTokenizer(vocab={word: i for i, word in enumerate(WORDS)}).save_pretrained(directory)


def check_alone_and_mixed(model, records, expected):
    for chosen in [list(range(len(records))), *([i] for i in range(len(records)))]:
        *labels, scores = model.run([np.array(records, object)[chosen]])
        for row, i in enumerate(chosen):
            assert all(column[row] == expected[i][0]["label"] for column in labels)
            np.testing.assert_allclose(scores[row], [r["score"] for r in sorted(expected[i], key=lambda r: r["label"])], atol=1e-5)


@pytest.mark.parametrize(
    ("family", "length", "settings"),
    [
        ("Bert", 34, {"num_labels": 3}),
        ("Bert", 34, {"problem_type": "multi_label_classification"}),
        ("Bert", 34, {"num_labels": 1, "problem_type": "regression"}),
        ("Roberta", 32, {}),
        ("ConvBert", 34, {}),  # Its convolutions see the padding.
    ],
)
def test_text_classifier_matches_its_pipeline(tmp_path, family, length, settings):
    save_text_model(tmp_path, getattr(hf, family + "ForSequenceClassification"), **settings)
    assert loading.task_of(tmp_path) is loading.Task.TEXT_CLASSIFICATION
    description = text.Classifier(tmp_path, {}).describe()
    assert (description["settings"]["padding"] == "false") == (family == "ConvBert")
    expected = hf.pipeline("text-classification", str(tmp_path))(TEXTS, top_k=None, truncation=True, max_length=length)
    check_alone_and_mixed(text.Classifier(tmp_path, description["settings"]), TEXTS, expected)


def test_encoder_matches_its_pipeline(tmp_path):
    save_text_model(tmp_path, hf.BertForMaskedLM)
    assert loading.task_of(tmp_path) is loading.Task.TEXT_ENCODING
    extract = hf.pipeline("feature-extraction", str(tmp_path), tokenize_kwargs={"truncation": True, "max_length": 34})
    tokens = [np.array(result[0]) for result in extract(TEXTS)]
    np.testing.assert_allclose(text.Encoder(tmp_path, {}).run([np.array(TEXTS, object)])[0], [t.mean(0) for t in tokens], atol=1e-5)

    paths = {"Transformer": "", "Pooling": "1_Pooling", "Normalize": "2_Normalize"}
    modules = [{"name": kind, "path": path, "type": f"sentence_transformers.models.{kind}"} for kind, path in paths.items()]
    (tmp_path / "modules.json").write_text(json.dumps(modules))
    (tmp_path / "1_Pooling").mkdir()
    (tmp_path / "1_Pooling/config.json").write_text('{"word_embedding_dimension": 8, "pooling_mode_cls_token": true}')
    encoder = text.Encoder(tmp_path, {})
    np.testing.assert_allclose(encoder.run([np.array(TEXTS, object)])[0], [t[0] / np.linalg.norm(t[0]) for t in tokens], atol=1e-5)
    assert len(encoder.describe()["verification"]["records"][0]["prediction"]) == 8


def test_image_classifier_matches_its_pipeline_and_takes_only_bytes(tmp_path):
    hf.ViTForImageClassification(hf.ViTConfig(image_size=16, patch_size=8, **TINY)).save_pretrained(tmp_path)
    hf.ViTImageProcessor(size={"height": 16, "width": 16}).save_pretrained(tmp_path)
    picture, rotated = Image.fromarray(np.random.default_rng(0).integers(0, 255, (20, 30, 3), np.uint8)), Image.Exif()
    rotated[0x112] = 6
    paths = [tmp_path / name for name in ("RGB.jpg", "RGBA.png", "L.png", "P.gif")]
    for path in paths:
        picture.convert(path.stem).save(path, exif=rotated)
    model = images.Classifier(tmp_path, {})
    expected = hf.pipeline("image-classification", str(tmp_path))(list(map(str, paths)))
    check_alone_and_mixed(model, [path.read_bytes() for path in paths], expected)
    assert len(model.describe()["verification"]["records"]) == 2
    Image.new("L", (5000, 1)).save(thin := io.BytesIO(), "PNG")
    for content in bytes(paths[0]), b"", paths[1].read_bytes()[:200], thin.getvalue():
        with pytest.raises(Refusal, match="image 1"):
            model.run([np.array([content], object)])


@pytest.mark.parametrize(
    "settings",
    [
        {"architectures": ["BertForTokenClassification"]},
        {"architectures": ["GPT2Model"], "model_type": "gpt2"},
        {"architectures": ["MyForSequenceClassification"]},
        {"auto_map": {"AutoModel": "code.Model"}},
        {"text_config": {"_attn_implementation": "some/kernel"}},
    ],
)
def test_other_models_are_refused(tmp_path, settings):
    (tmp_path / "config.json").write_text(json.dumps({"architectures": ["BertModel"], "model_type": "bert"} | settings))
    with pytest.raises(loading.Unsupported, match="wrap the model"):
        loading.task_of(tmp_path)


def test_classes_with_one_name_stay_apart():
    config = hf.BertConfig(id2label=dict(enumerate(["crane", "cat", "crane"])))
    assert head.Head(config).describe()["classes"] == ["crane (0)", "cat", "crane (2)"]


def test_missing_parts_are_not_made_up(tmp_path):
    save_text_model(tmp_path, hf.BertModel, tokenizer=False)
    with pytest.raises(ValueError, match="processing_class"):
        text.Encoder(tmp_path, {})
    with pytest.raises(ValueError, match="lack classifier"):
        text.Classifier(tmp_path, {})


def test_batches_cover_each_text_with_bounded_padding():
    for seed in range(200):
        draw = random.Random(seed)
        lengths, limit = [draw.randint(1, 30) ** 2 for _ in range(draw.randint(1, 80))], draw.choice([0, 64])
        batches = list(text.batches(lengths, limit))
        assert sorted(i for batch in batches for i in batch) == list(range(len(lengths)))
        assert all(sum(lengths[batch[-1]] - lengths[i] for i in batch) <= limit for batch in batches)


def test_state_dict_is_found_in_a_checkpoint(tmp_path):
    trained, module, path = nn.Linear(2, 2), nn.Linear(2, 2), tmp_path / "weights.pt"
    state = trained.state_dict()
    torch.save({"loss": torch.ones(()), "model": {f"module._orig_mod.{name}": value for name, value in state.items()}}, path)
    statedict.load(module, statedict.read(path))
    assert torch.equal(module.weight, trained.weight)

    class Code:
        def __reduce__(self):
            return os.mkdir, (str(tmp_path / "ran"),)

    refused = {"several": {"model": state, "ema": state}, "lacks weight": {"bias": state["bias"]}, "has no a": state | {"a": 1}}
    for problem, content in (refused | {"would run code": {"model": state, "other": Code()}}).items():
        torch.save(content, path)
        with pytest.raises(ValueError, match=problem):
            statedict.load(module, statedict.read(path))
    assert not (tmp_path / "ran").exists()


@pytest.mark.parametrize(
    ("layers", "shape"),
    [
        ([nn.Linear(5, 2)], [5]),
        ([nn.Conv2d(3, 1, 3), nn.Flatten(), nn.Linear(900, 2)], [3, 32, 32]),
        ([nn.Conv2d(1, 2, 3), nn.AdaptiveAvgPool2d(1)], [1, -1, -1]),
        ([nn.EmbeddingBag(4, 2)], [-1]),
    ],
)
def test_input_is_inferred(layers, shape):
    assert statedict.infer_input(nn.Sequential(*layers))[0]["shape"] == shape


def test_import_of_a_class_does_not_train(tmp_path, monkeypatch):
    (tmp_path / "unguarded.py").write_text("import torch\nNet = torch.nn.Linear\ntorch.optim.SGD(Net(1, 1).parameters()).step()\n")
    monkeypatch.syspath_prepend(tmp_path)
    with pytest.raises(ImportError, match="runs a script"):
        statedict.import_class("unguarded:Net", may_train=False)


def test_weights_of_a_part_name_that_part():
    with pytest.raises(ValueError, match=r"its part 0, so assign only that part to self\.module"):
        statedict.load(nn.Sequential(nn.Linear(2, 2)), nn.Linear(2, 2).state_dict())
