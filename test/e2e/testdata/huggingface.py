"""Run an example on a tiny GPT-2, and load its result without Weir: huggingface.py WORKFLOW MODEL_NAME SETTINGS."""

import csv
import json
import math
import runpy
import subprocess
import sys
from pathlib import Path

import tokenizers
import torch
import transformers
import weir

workflow, name, settings = sys.argv[1:]
example, data = Path(workflow).parent, Path(__file__).parents[3] / "examples/finetune-lm/orders.csv"
with data.open() as file:
    orders = list(csv.DictReader(file))
words = tokenizers.Tokenizer(tokenizers.models.WordLevel())
words.pre_tokenizer = tokenizers.pre_tokenizers.Whitespace()
words.train_from_iterator(
    [text for order in orders for text in order.values()], tokenizers.trainers.WordLevelTrainer(special_tokens=["<end>"])
)
transformers.PreTrainedTokenizerFast(tokenizer_object=words, eos_token="<end>").save_pretrained("tiny")
config = transformers.GPT2Config(vocab_size=words.get_vocab_size(), n_embd=16, n_layer=1, n_head=2, bos_token_id=0, eos_token_id=0)
transformers.GPT2LMHeadModel(config).save_pretrained("tiny")

inputs = {"pretrained": str(Path("tiny").absolute()), "epochs": 2, "data": str(data)}
run = weir.submit(workflow, inputs, settings=json.loads(settings)).wait(quiet=True)
subprocess.run(["weir", "model", "pull", name, "pulled"], check=True)
sys.path.insert(0, str(example))
sys.argv[1:] = ["pulled", "converted"]
runpy.run_path(str(example / "to_hugging_face.py"))


def perplexity(directory):
    """Return the perplexity of the answers in the test set."""
    tokenizer, network = transformers.AutoTokenizer.from_pretrained(directory), transformers.AutoModelForCausalLM.from_pretrained(directory)
    assert network.lm_head.weight is network.transformer.wte.weight, "the head is no longer tied to the embeddings"
    losses = []
    for order in run.frame("split.test").itertuples():
        given, wanted = tokenizer.encode(order.prompt), [*tokenizer.encode(order.answer), tokenizer.eos_token_id]
        logits = network(torch.tensor([given + wanted])).logits[0, len(given) - 1 : -1]
        losses += torch.nn.functional.cross_entropy(logits, torch.tensor(wanted), reduction="none").tolist()
    return math.exp(sum(losses) / len(losses))


assert not Path("converted/adapter_config.json").exists(), "the adapter was not merged"
torch.testing.assert_close(perplexity("converted"), run["evaluate.perplexity"], rtol=1e-4, atol=0)
assert run["evaluate.perplexity"] < 0.95 * perplexity("tiny"), "the model has not learned"
