"""Compare fine-tuning on conversations with a plain Transformers loop.

`chat.py example` runs the example on a tiny model, and `chat.py guide` the code of the guide on its pretrained model.
"""

import json
import re
import sys
from pathlib import Path

import tokenizers
import torch
import transformers
import weir

ROOT = Path(__file__).parents[3]
EXAMPLE = ROOT / "examples/finetune-lm"
STEPS, PER_STEP, RATE, DECAY = 4, 4, 0.00005, 0.1
TEMPLATE = (
    "{% for m in messages %}<|im_start|>{{ m.role }}\n{{ m.content }}<|im_end|>\n{% endfor %}"
    "{% if add_generation_prompt %}<|im_start|>assistant\n{% endif %}"
)
ANSWER = re.compile(r"<\|im_start\|>assistant\n(.*?<\|im_end\|>\n)")

lines = (EXAMPLE / "conversations.jsonl").read_text().splitlines()
# The indentation and the line break before it can be one token.
lines[0] = json.dumps({"messages": [{"role": "user", "content": "Indent it."}, {"role": "assistant", "content": "    return one"}]})
training, held_out = lines[: STEPS * PER_STEP], lines[-4:]


def tiny_model():
    words = tokenizers.Tokenizer(tokenizers.models.WordLevel())
    words.pre_tokenizer = tokenizers.pre_tokenizers.Whitespace()
    words.train_from_iterator([*lines, "."], tokenizers.trainers.WordLevelTrainer(special_tokens=["<|im_start|>", "<|im_end|>"]))
    transformers.PreTrainedTokenizerFast(tokenizer_object=words, pad_token="<|im_end|>", chat_template=TEMPLATE).save_pretrained("tiny")
    sizes = {"hidden_size": 16, "intermediate_size": 16, "num_hidden_layers": 1, "num_attention_heads": 2}
    torch.manual_seed(1)
    config = transformers.LlamaConfig(vocab_size=words.get_vocab_size(), initializer_range=0.5, **sizes)
    transformers.LlamaForCausalLM(config).save_pretrained("tiny")
    return str(Path("tiny").absolute())


def batch_of(tokenizer, records):
    """Unlike the module, this locates the answers by the markers of the template."""
    texts = [tokenizer.apply_chat_template(json.loads(line)["messages"], tokenize=False) for line in records]
    batch = tokenizer(texts, add_special_tokens=False, padding=True, padding_side="right", return_offsets_mapping=True, return_tensors="pt")
    ends = batch.pop("offset_mapping")[:, :, 1]
    is_answer = torch.zeros_like(ends, dtype=torch.bool)
    for row, text in enumerate(texts):
        for answer in ANSWER.finditer(text):
            is_answer[row] |= (ends[row] > answer.start(1)) & (ends[row] <= answer.end(1))
    return {**batch, "labels": batch["input_ids"].masked_fill(~is_answer, -100)}


def reference(pretrained):
    """Return the loss of each step, and then that of the test set."""
    tokenizer = transformers.AutoTokenizer.from_pretrained(pretrained)
    network = transformers.AutoModelForCausalLM.from_pretrained(pretrained, dtype=torch.float32).train()
    groups = [{"params": [p], "weight_decay": 0 if "norm" in name else DECAY} for name, p in network.named_parameters()]
    optimizer, losses = torch.optim.AdamW(groups, lr=RATE), []
    for first in range(0, len(training), PER_STEP):
        loss = network(**batch_of(tokenizer, training[first : first + PER_STEP])).loss
        optimizer.zero_grad()
        loss.backward()
        torch.nn.utils.clip_grad_norm_(network.parameters(), 1)
        optimizer.step()
        losses.append(loss.item())
    return [*losses, network.eval()(**batch_of(tokenizer, held_out)).loss.item()]


inputs = {"data": "data.jsonl"}
if sys.argv[1] == "guide":
    blocks = dict(re.findall(r"```\w+\n# (\S+)\n(.*?)```", (ROOT / "docs/guides/language-models.md").read_text(), re.DOTALL))
    module, workflow = blocks["model.py"], blocks["lm.yaml"]
    pretrained = re.search(r"pretrained: ([^}]+)", workflow)[1]
else:
    module, workflow, pretrained = (EXAMPLE / "model.py").read_text(), (EXAMPLE / "chat.yaml").read_text(), tiny_model()
    inputs |= {"pretrained": pretrained, "rank": 0}
Path("code").mkdir()
Path("code/model.py").write_text(module)
Path("code/lm.yaml").write_text(re.sub(r"(?m)^python:.*$", "", workflow))  # Use the node's packages.
records = [*training, *held_out, *held_out]  # the training, validation and test sets
Path("data.jsonl").write_text("\n".join(records))

share = len(held_out) / len(records)
settings = {
    "split.holdout_rows": "last",
    "split.holdout": share,
    "split.validation": share,
    "train.optimizer": {"name": "adam", "learning_rate": RATE, "weight_decay": DECAY},
    "train.no_decay": ["norm"],
    "train.order": "file",
    "train.epochs": 1,
    "train.replicas": 1,
    "train.batch": 2,
    "train.accumulate": PER_STEP // 2,
    "train.validate_every": STEPS,
}
run = weir.submit("code/lm.yaml", inputs, settings=settings).wait(quiet=True)
got = [*(point["loss"] for point in run.points("train") if "loss" in point), run["evaluate.loss"]]
want = reference(pretrained)
print(f"losses of {STEPS} steps and the test set\nWeir:         {got}\nTransformers: {want}")
torch.testing.assert_close(got, want, rtol=1e-4, atol=0)  # Micro-batches pad and sum differently.
