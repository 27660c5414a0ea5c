"""Fine-tune a small pretrained model to route support tickets. The script has no code for Weir."""

import argparse
import itertools
import random

from transformers import AutoModelForSequenceClassification, AutoTokenizer, EvalPrediction, Trainer, TrainingArguments

BASE = "sentence-transformers/all-MiniLM-L6-v2"
PROBLEMS = {
    "billing": ["I was charged twice for {}", "the invoice for {} is wrong", "I want a refund for {}", "I overpaid for {}"],
    "delivery": ["{} has not arrived", "the courier lost {}", "when will you ship {}", "the parcel with {} is stuck in customs"],
    "defect": ["{} stopped working", "{} makes a loud noise", "{} does not turn on", "a part of {} broke off"],
}
PRODUCTS = ["the kettle", "my laptop", "the printer", "our coffee machine", "the lamp", "this blender", "the speaker", "my phone"]


def accuracy(result: EvalPrediction) -> dict[str, float]:
    return {"accuracy": (result.predictions.argmax(1) == result.label_ids).mean()}


parser = argparse.ArgumentParser()
parser.add_argument("--learning-rate", type=float, default=1e-4)
options = parser.parse_args()

tokenizer = AutoTokenizer.from_pretrained(BASE)
tickets = [
    dict(tokenizer(problem.format(product)), label=label)
    for label, problems in enumerate(PROBLEMS.values())
    for problem, product in itertools.product(problems, PRODUCTS)
]
random.Random(1).shuffle(tickets)

trainer = Trainer(
    AutoModelForSequenceClassification.from_pretrained(BASE, id2label=dict(enumerate(PROBLEMS))),
    TrainingArguments("out", learning_rate=options.learning_rate, eval_strategy="epoch", save_strategy="no"),
    train_dataset=tickets[24:],
    eval_dataset=tickets[:24],
    processing_class=tokenizer,
    compute_metrics=accuracy,
)
trainer.train()
trainer.save_model("final")
