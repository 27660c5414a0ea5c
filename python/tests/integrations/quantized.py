"""Training with the tensors of bitsandbytes and torchao. scriptgen runs it, and defines ARGUMENT."""

import tempfile

import torch
import weir


def train_in_a_loop(model, optimizer, width, after_step=lambda: None):
    for _ in weir.checkpoint().steps(30):
        x = torch.randn(16, width)
        (model(x) - x).square().mean().backward()
        optimizer.step()
        optimizer.zero_grad()
        after_step()


def shard(model):
    from torch.distributed.device_mesh import init_device_mesh
    from torch.distributed.fsdp import fully_shard

    torch.distributed.init_process_group("gloo")
    fully_shard(model, mesh=init_device_mesh("cpu", (torch.distributed.get_world_size(),)))


def build():
    torch.manual_seed(1)
    return torch.nn.Sequential(torch.nn.Linear(128, 128), torch.nn.Tanh(), torch.nn.Linear(128, 128))


def output_of(model):
    with torch.no_grad():
        result = model(torch.ones(16, 128))
    torch.distributed.barrier()
    return result


def float8():
    """The weights gain a cached scale in the first step."""
    from torchao import float8

    model = build()
    float8.convert_to_float8_training(model, config=float8.Float8LinearConfig(enable_fsdp_float8_all_gather=True, emulate=True))
    shard(model)
    train_in_a_loop(model, torch.optim.AdamW(model.parameters()), 128, lambda: float8.precompute_float8_dynamic_scale_for_fsdp(model))
    return output_of(model)


def eight_bits():
    """The shards of the state have other parts than those of the weights."""
    from torchao.optim import AdamW8bit

    torch.compiler.set_stance("force_eager")  # The optimizer would compile itself.
    model = build()
    shard(model)
    train_in_a_loop(model, AdamW8bit(model.parameters()), 128)
    return output_of(model)


def paged():
    """The optimizer marks its buffers as it does on a GPU, where it refuses any others."""
    import bitsandbytes

    class Paged(bitsandbytes.optim.PagedAdamW32bit):
        def get_state_buffer(self, p, dtype=torch.float32):
            buffer = torch.zeros_like(p, dtype=dtype)
            buffer.is_paged = True
            return buffer

        def prefetch_state(self, p):
            assert self.state[p]["state1"].is_paged

    model = build()
    train_in_a_loop(model, Paged(model.parameters()), 128)
    return model.state_dict()


def qlora():
    """The first forward pass casts the frozen biases of Qwen2."""
    import peft
    import transformers

    transformers.set_seed(1)
    sizes = {"hidden_size": 64, "intermediate_size": 64, "num_hidden_layers": 1, "num_attention_heads": 2, "num_key_value_heads": 2}
    quantization = transformers.BitsAndBytesConfig(load_in_4bit=True, bnb_4bit_quant_type="nf4", bnb_4bit_compute_dtype=torch.bfloat16)
    with tempfile.TemporaryDirectory() as directory:
        transformers.Qwen2ForCausalLM(transformers.Qwen2Config(vocab_size=64, **sizes)).bfloat16().save_pretrained(directory)
        model = transformers.Qwen2ForCausalLM.from_pretrained(directory, quantization_config=quantization, device_map="cpu")
    model = peft.get_peft_model(peft.prepare_model_for_kbit_training(model), peft.LoraConfig(r=4, target_modules="all-linear"))
    settings = {"use_cpu": True, "bf16": True, "save_strategy": "no", "report_to": [], "disable_tqdm": True, "optim": "paged_adamw_8bit"}
    arguments = transformers.TrainingArguments("out", max_steps=30, per_device_train_batch_size=2, **settings)
    transformers.Trainer(model, arguments, train_dataset=[{"input_ids": row, "labels": row} for row in torch.randint(64, (60, 8))]).train()
    return [parameter for parameter in model.parameters() if parameter.requires_grad]


torch.save(globals()[ARGUMENT](), "result.pt")  # noqa: F821
