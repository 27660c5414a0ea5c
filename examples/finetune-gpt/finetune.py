"""Fine-tune DistilGPT2 to rewrite orders in a fixed format. It also runs without Weir: python3 finetune.py."""

import argparse
import hashlib
import itertools
import os
import random

import torch
import transformers
import weir
from transformers.trainer_utils import get_last_checkpoint

parser = argparse.ArgumentParser()
parser.add_argument("--steps", type=int, default=30)
steps = parser.parse_args().steps

MODEL = "distilbert/distilgpt2"
transformers.set_seed(0)
tokenizer = transformers.AutoTokenizer.from_pretrained(MODEL)
tokenizer.pad_token = tokenizer.eos_token
model = transformers.AutoModelForCausalLM.from_pretrained(MODEL)
# Training only the last block keeps the example small enough for two CPUs.
model.requires_grad_(False)
model.transformer.h[-1].requires_grad_(True)

orders = list(itertools.product(["two", "three", "four", "five"], ["red", "green", "blue", "black"], ["cups", "hats", "pens", "bags"]))
random.Random(0).shuffle(orders)
held_out, *orders = orders


def prompt(count, color, item):
    return f"Please send me {count} {color} {item}. Order:"


records = [tokenizer(f"{prompt(count, color, item)} {item}, {color}, {count}.") for count, color, item in orders]

folder = weir.checkpoint().folder
args = transformers.TrainingArguments(
    output_dir=folder,
    max_steps=steps,
    per_device_train_batch_size=4,
    learning_rate=1e-3,
    logging_steps=5,
    save_steps=10,
    save_total_limit=1,
    disable_tqdm=True,
    use_cpu=not torch.cuda.is_available(),
    ddp_backend="gloo" if "RANK" in os.environ and not torch.cuda.is_available() else None,
    ddp_find_unused_parameters=False,
)
trainer = transformers.Trainer(
    model,
    args,
    train_dataset=records,
    data_collator=transformers.DataCollatorForLanguageModeling(tokenizer, mlm=False),
    callbacks=[weir.callbacks.TrainerCallback(ordered=True)],
)
trainer.train(resume_from_checkpoint=get_last_checkpoint(folder))

if trainer.is_world_process_zero():
    model.save_pretrained("model")
    tokenizer.save_pretrained("model")
    tokens = model.eval().generate(**tokenizer(prompt(*held_out), return_tensors="pt").to(model.device), max_new_tokens=6)
    digest = hashlib.sha256()
    for parameter in model.parameters():
        digest.update(parameter.detach().cpu().numpy())
    weir.output(sample=tokenizer.decode(tokens[0]), digest=digest.hexdigest()[:16])
