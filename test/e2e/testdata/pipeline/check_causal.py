"""Train a small tied Llama with clip_norm, and compare it with plain Transformers: check_causal.py DATA TEST LORA_RANK SHARDS..."""

import subprocess
import sys
from pathlib import Path

import safetensors.torch
import torch
import transformers
import weir

HERE = Path(__file__).parent
sys.path.insert(0, str(HERE / "code"))
from causal import Causal  # noqa: E402

BATCH, CLIP_NORM = 8, 0.005
data, test = sys.argv[1:3]
rank, *cuts = map(int, sys.argv[3:])
texts, held_out = (Path(name).read_text().splitlines()[1:] for name in (data, test))
torch.manual_seed(1)
config = transformers.LlamaConfig(
    vocab_size=131, hidden_size=20, intermediate_size=30, num_hidden_layers=2, num_attention_heads=2, tie_word_embeddings=True
)
transformers.LlamaForCausalLM(config).save_pretrained("tiny")
arguments = {"pretrained": str(Path("tiny").absolute()), "rank": rank}

net = Causal(**arguments).train()
trained = {name: parameter for name, parameter in net.named_parameters() if parameter.requires_grad}
optimizer = torch.optim.AdamW(trained.values(), lr=0.001, weight_decay=0.1)
losses, norms = [], []
for first in range(0, len(texts), BATCH):
    loss = net.network(**net.prepare({"text": texts[first : first + BATCH]}, True)).loss
    optimizer.zero_grad()
    loss.backward()
    norms.append(torch.nn.utils.clip_grad_norm_(trained.values(), CLIP_NORM).item())
    optimizer.step()
    losses.append(loss.item())
assert min(norms) > CLIP_NORM, f"a step is not clipped: {norms}"

results = []
for shards in cuts:
    settings = {
        "train.model": {"class": "causal:Causal", "code": "code", "arguments": arguments},
        "train.clip_norm": CLIP_NORM,
        "train.model_parallel.shards": shards,
        "train.workers": shards,
    }
    run = weir.submit(HERE / "pipeline.yaml", {"data": data, "test": test}, settings=settings).wait(quiet=True)
    curves = [[point[name] for point in run.points("train") if name in point] for name in ("loss", "gradient_norm")]
    print(shards, "shards:", run["train.digest"], curves)
    torch.testing.assert_close(curves[0], losses, rtol=1e-5, atol=0)
    torch.testing.assert_close(curves[1], norms, rtol=1e-4, atol=0)
    results.append((run["train.digest"], curves))
assert all(result == results[0] for result in results), "the result depends on the number of shards"

subprocess.run(["weir", "model", "pull", "pipeline", "pulled"], check=True)
assert safetensors.torch.load_file("pulled/weights.safetensors").keys() == trained.keys(), "frozen or tied weights are stored again"
network = weir.load(Causal, "pulled").network
(network.merge_and_unload() if rank else network).save_pretrained("converted")
loaded = transformers.AutoModelForCausalLM.from_pretrained("converted")
assert loaded.lm_head.weight is loaded.model.embed_tokens.weight, "the head is no longer tied to the embeddings"
batch = net.prepare({"text": held_out}, False)
torch.testing.assert_close([loaded(**batch).loss.item(), run["evaluate.loss"]], [net.network(**batch).loss.item()] * 2, rtol=1e-5, atol=0)
