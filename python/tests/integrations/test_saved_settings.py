"""Each setting of a saved model is applied or refused by name. test/e2e checks the same models on a cluster."""

import json
import shutil
import sys
from pathlib import Path

import numpy as np
import pytest
import torch
import transformers as hf
from savedgen import models, nets, variants
from savedgen.variants import CHECKPOINT, MODEL, Variant
from sentence_transformers import CrossEncoder
from weir.runtime import saved
from weir.runtime.pretrained import images, loading, sentence, text
from weir.runtime.torch import Module

EXAMPLES = Path(__file__).parents[3] / "examples" / "wrapped"
EARLIER = {saved.SETTING: ""}  # what Weir adds for a version without that setting
TEXTS = np.array(models.TEXTS, object)
NUMBERS = np.array(models.NUMBERS, np.float32)


@pytest.fixture(autouse=True)
def own_imports(monkeypatch):
    """Undo what a runtime process does to its interpreter."""
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.setattr(sys, "meta_path", list(sys.meta_path))
    threads = torch.get_num_threads()
    yield
    torch.set_num_threads(threads)
    sys.modules.pop("net", None)


@torch.no_grad()
def load_pretrained(directory, settings):
    kinds = {loading.Task.TEXT_CLASSIFICATION: text.Classifier, loading.Task.TEXT_ENCODING: text.Encoder}
    model = kinds.get(loading.task_of(directory), images.Classifier)(directory, settings)
    return model, model.describe()


def load_checkpoint(directory, settings, name="savedgen.nets:Net", **arguments):
    (directory / "torch.json").write_text(json.dumps({"class": name, "arguments": arguments, "weights": CHECKPOINT}))
    model = Module(directory, settings)
    return model, model.describe()


@torch.no_grad()
def predict(model, inputs):
    return model.run([inputs])[-1].reshape(len(inputs), -1)


@pytest.mark.parametrize("kind", variants.VARIANTS)
def test_every_written_key_is_varied(tmp_path, kind):
    models.save(kind, variants.combinations(kind)[0], tmp_path)
    covered = {(variant.file, variant.key) for variant in variants.VARIANTS[kind]}
    covered |= {(file, key) for file, keys in variants.FIXED.items() for key in keys.split()}
    written = models.written_keys(tmp_path)
    assert written and not written - covered


@pytest.mark.parametrize(("kind", "variant"), [(kind, v) for kind, listed in variants.VARIANTS.items() for v in listed], ids=str)
def test_setting_is_applied_or_refused_by_name(tmp_path, kind, variant):
    directory = tmp_path / "model"
    models.save(kind, [variant], directory)

    def load(settings):
        if kind == "lightning":
            return load_checkpoint(directory, settings, "savedgen.nets:" + variant.value[0])
        return load_pretrained(directory, settings)

    if variant.is_refused:
        with pytest.raises(loading.Unsupported, match=variant.key):
            load({})
        return
    _, description = load({})
    model, registered = load(EARLIER | description["settings"])
    assert description["warnings"] == registered["warnings"] == []
    assert not any("not verified" in note for note in description["notes"])
    records = models.records(kind, tmp_path / "images")
    inputs = NUMBERS if kind == "lightning" else np.array([r.read_bytes() if kind == "image" else r for r in records], object)
    np.testing.assert_allclose(predict(model, inputs), models.library_predictions(kind, [variant], directory, records), rtol=0, atol=1e-5)
    assert (saved.SETTING in description["settings"]) == (kind == "lightning" or variant.key == "truncate_dim")


def test_earlier_version_keeps_its_embeddings_and_warns(tmp_path):
    models.save("sentence", [Variant(MODEL, "truncate_dim", 3), Variant(variants.TRANSFORMER, "query_length", 4)], tmp_path)
    for settings in EARLIER, EARLIER | {"padding": "true"}:  # in a step of an earlier edition, and once it is registered
        model, description = load_pretrained(tmp_path, settings)
        assert predict(model, TEXTS).shape == (len(TEXTS), 8)
        assert description["settings"] == {"padding": "true"}
        assert "truncate_dim=3" in " ".join(description["defects"])
        assert "query_length=4" in " ".join(description["defects"] + description["warnings"])


def test_unknown_key_is_refused_if_it_changes_the_embeddings(tmp_path, monkeypatch):
    monkeypatch.delitem(sentence._TRANSFORMER_KEYS, "processing_kwargs")  # It stands for a key of a later release.
    models.save("sentence", [Variant(variants.TRANSFORMER, "processing_kwargs", {"text": {"max_length": 30}})], tmp_path)
    with pytest.raises(loading.Unsupported, match="differ from those of Sentence Transformers, which applies processing_kwargs"):
        load_pretrained(tmp_path, {})


def test_unknown_key_gets_a_warning_only_if_it_cannot_be_checked(tmp_path, monkeypatch):
    models.save("sentence", [Variant(MODEL, "whitening", True)], tmp_path)
    assert load_pretrained(tmp_path, {})[1]["warnings"] == []

    models.edit(tmp_path, MODEL, __version__={"sentence_transformers": "99.0.0"})
    (warning,) = load_pretrained(tmp_path, {})[1]["warnings"]
    assert "whitening" in warning and "older than 99.0.0" in warning

    monkeypatch.setitem(sys.modules, "sentence_transformers", None)
    (warning,) = load_pretrained(tmp_path, {})[1]["warnings"]
    assert "whitening" in warning and "not installed" in warning


def test_pooling_is_compared_with_the_library(tmp_path, monkeypatch):
    models.save("sentence", [], tmp_path)
    monkeypatch.setattr(text.Pooling, "__call__", lambda _, tokens: tokens[-1])
    with pytest.raises(loading.Unsupported, match="differ from those of Sentence Transformers"):
        load_pretrained(tmp_path, {})


def test_sigmoid_is_announced_with_a_way_to_the_value(tmp_path):
    models.save_text_model(hf.BertForSequenceClassification, tmp_path, num_labels=1)
    model, description = load_pretrained(tmp_path, {})
    (note,) = description["notes"]
    assert "sigmoid" in note and '"problem_type": "regression"' in note
    models.edit(tmp_path, "config.json", problem_type="regression")
    regression, description = load_pretrained(tmp_path, {})
    assert description["notes"] == []
    np.testing.assert_allclose(1 / (1 + np.exp(-predict(regression, TEXTS))), predict(model, TEXTS), atol=1e-6)


def test_reranker_is_refused_and_its_example_serves_it(tmp_path):
    models.save_text_model(hf.BertForSequenceClassification, tmp_path / "base", num_labels=1)
    CrossEncoder(str(tmp_path / "base"), activation_fn=torch.nn.Identity()).save(str(tmp_path / "saved"))
    with pytest.raises(loading.Unsupported, match="reranker.*activation_fn.*examples/wrapped/reranker"):
        load_pretrained(tmp_path / "saved", {})
    assert "activation_fn" in load_pretrained(tmp_path / "saved", EARLIER | {"padding": "true"})[1]["defects"][0]

    shutil.copytree(EXAMPLES / "reranker", tmp_path, dirs_exist_ok=True)
    expected = CrossEncoder(str(tmp_path / "saved")).predict(list(zip(TEXTS, TEXTS[::-1], strict=True)))
    np.testing.assert_allclose(Module(tmp_path, {}).run([TEXTS, TEXTS[::-1]])[0], expected, atol=1e-5)


def test_token_classifier_is_refused_and_its_example_serves_it(tmp_path):
    models.save_text_model(hf.BertForTokenClassification, tmp_path / "saved")
    with pytest.raises(loading.Unsupported, match="BertForTokenClassification.*examples/wrapped/tagger"):
        load_pretrained(tmp_path / "saved", {})

    shutil.copytree(EXAMPLES / "tagger", tmp_path, dirs_exist_ok=True)
    (entities,) = Module(tmp_path, {}).run([TEXTS[-1:]])[0]
    expected = hf.pipeline("token-classification", str(tmp_path / "saved"))(TEXTS[-1])
    assert len(expected) == 2 and json.loads(entities) == expected


def test_arguments_take_precedence_over_hyperparameters(tmp_path):
    models.save_checkpoint(nets.Net(hidden=16, activation="tanh", scale=10.0), tmp_path / CHECKPOINT)
    model, description = load_checkpoint(tmp_path, {}, scale=2.0)
    expected = nets.Net.load_from_checkpoint(tmp_path / CHECKPOINT, scale=2.0)(torch.from_numpy(NUMBERS))
    np.testing.assert_allclose(predict(model, NUMBERS), expected.detach(), atol=1e-6)
    assert description["notes"] == ["the module gets hidden, activation from the checkpoint's hyper_parameters"]
    with pytest.raises(ValueError, match="size mismatch.*--arguments"):
        load_checkpoint(tmp_path, {}, hidden=3)
    with pytest.raises(TypeError, match="scael"):
        load_checkpoint(tmp_path, {}, scael=2.0)


def test_earlier_version_keeps_its_default_arguments_and_warns(tmp_path):
    trained, defaults = nets.Net(activation="tanh"), nets.Net()
    models.save_checkpoint(trained, tmp_path / CHECKPOINT)
    defaults.load_state_dict(trained.state_dict())
    model, description = load_checkpoint(tmp_path, EARLIER | {"weights": CHECKPOINT})
    np.testing.assert_array_equal(predict(model, NUMBERS), defaults(torch.from_numpy(NUMBERS)).detach())
    assert "ignores activation in hyper_parameters;" in description["defects"][0]

    _, description = load_checkpoint(tmp_path, {}, activation="tanh")
    assert saved.SETTING not in description["settings"]  # Earlier releases read this model correctly.


def test_entry_that_only_lightning_applies_is_refused(tmp_path):
    models.save_checkpoint(nets.Net(activation="tanh"), tmp_path / CHECKPOINT)
    content = torch.load(tmp_path / CHECKPOINT)
    content["module_arguments"] = content.pop("hyper_parameters")  # the name in Lightning's first releases
    torch.save(content, tmp_path / CHECKPOINT)
    with pytest.raises(ValueError, match="differs from that of load_from_checkpoint.*module_arguments"):
        load_checkpoint(tmp_path, {})


def test_entries_of_a_plain_checkpoint_get_a_warning(tmp_path):
    module = nets.Net(activation="tanh")
    progress = {"epoch": 3, "best_val_loss": 0.1, "optimizer_state_dict": torch.optim.Adam(module.parameters()).state_dict()}
    torch.save({"model": module.state_dict(), "config": {"activation": "tanh"}} | progress, tmp_path / CHECKPOINT)
    (warning,) = load_checkpoint(tmp_path, {})[1]["warnings"]
    assert "ignores config in the checkpoint, and" in warning
    assert load_checkpoint(tmp_path, {}, activation="tanh")[1]["warnings"] == []


def test_misspelled_key_of_a_manifest_gets_a_warning(tmp_path):
    torch.save(nets.Net().state_dict(), tmp_path / CHECKPOINT)
    (tmp_path / "torch.json").write_text(json.dumps({"class": "savedgen.nets:Net", "argument": {"scale": 2}, "weights": CHECKPOINT}))
    (warning,) = Module(tmp_path, {}).describe()["warnings"]
    assert "argument in torch.json" in warning
