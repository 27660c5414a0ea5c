"""The stages of Hugging Face models agree with the models, or are refused."""

import functools

import peft
import pytest
import torch
import transformers
import weir
from weir.training import stages
from weir.training.errors import UserError
from weir.training.spill import Spill

IDS = torch.tensor([[3, 4, 5, 6, 7], [0, 0, 8, 9, 3], [5, 4, 3, 0, 0]])


def tiny(family, attention="sdpa", **settings):
    torch.manual_seed(1)
    sizes = {"vocab_size": 11, "hidden_size": 8, "num_hidden_layers": 2, "num_attention_heads": 2}
    if family != "gpt2":
        sizes |= {"intermediate_size": 12, "num_key_value_heads": 1, "head_dim": 4}
    config = transformers.AutoConfig.for_model(family, tie_word_embeddings=True, initializer_range=0.5, **sizes, **settings)
    return transformers.AutoModelForCausalLM.from_config(config, attn_implementation=attention)


class Net(torch.nn.Module):
    def __init__(self, create):
        super().__init__()
        self.network = create()

    def pipeline_stages(self):
        return weir.causal_lm_stages(self.network)


def compare(create, **inputs):
    """Run the start-up check of a job, in which only one stage has values at a time."""
    module, parts = stages.build(lambda: Net(create))
    initial = Spill().build(lambda: Net(create))
    assert len(parts[-1].borrowed) == 1, "the head is not tied"
    module.eval()
    first = parts[0].module

    def staged(*arguments, **keywords):
        return functools.reduce(lambda value, stage: stage.call(value), parts[1:], first(*arguments, **keywords))

    with stages.bound_on_demand(parts, lambda stage: stage.bound(initial[name] for name in stage.used)), torch.no_grad():
        assert staged(IDS).isfinite().all()
        first.compare(staged, IDS, labels=IDS.masked_fill(IDS == 0, -100), **inputs)


@pytest.mark.parametrize("mask", [None, IDS != 0])
@pytest.mark.parametrize("attention", ["sdpa", "eager"])
@pytest.mark.parametrize("family", ["gpt2", "llama", "qwen2", "qwen3"])
def test_stages_agree_with_forward(family, attention, mask):
    compare(lambda: tiny(family, attention), attention_mask=mask)


@pytest.mark.parametrize("family", ["gpt2", "qwen3"])
def test_stages_of_a_pretrained_model_include_lora(family, tmp_path):
    tiny(family).save_pretrained(tmp_path)
    config = peft.LoraConfig(r=2, task_type="CAUSAL_LM", init_lora_weights=False, fan_in_fan_out=family == "gpt2")
    compare(lambda: peft.get_peft_model(transformers.AutoModelForCausalLM.from_pretrained(tmp_path), config))


def with_hook():
    network = tiny("llama")
    network.model.register_forward_hook(lambda _module, _inputs, outputs: type(outputs)(last_hidden_state=1.01 * outputs[0]))
    return network


def with_other_loss():
    network = tiny("llama")
    network.loss_function = lambda logits, **_: logits.mean()
    return network


@pytest.mark.parametrize(
    ("create", "message"),
    [
        (with_hook, "differ in their logits"),
        (with_other_loss, "differ in their loss"),
        (lambda: tiny("mistral"), "unknown model class"),
        (lambda: tiny("qwen2", use_sliding_window=True, max_window_layers=1), "sliding window"),
        (lambda: tiny("llama", rope_parameters={"rope_type": "dynamic", "factor": 2.0}), "type dynamic"),
        (lambda: peft.get_peft_model(tiny("llama"), peft.PromptTuningConfig(task_type="CAUSAL_LM", num_virtual_tokens=2)), "plain LoRA"),
    ],
)
def test_other_models_are_refused(create, message):
    with pytest.raises(UserError, match=message):
        compare(create)


def test_other_inputs_are_refused():
    with pytest.raises(UserError, match="unknown input position_ids"):
        compare(lambda: tiny("llama"), position_ids=IDS)
