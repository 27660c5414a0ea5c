"""Save two tiny BERT models to a directory, and print what Transformers computes for the texts that follow it."""

import json
import sys
from pathlib import Path

import torch
import transformers

directory, texts = Path(sys.argv[1]), sys.argv[2:]
words = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", "[MASK]", *sorted({word for text in texts for word in text.split()})]
tokenizer = transformers.BertTokenizer(vocab={word: index for index, word in enumerate(words)})
torch.manual_seed(0)


def run(kind, name, **settings):
    """Save a model, and return its first output for each text."""
    sizes = {"hidden_size": 16, "num_hidden_layers": 1, "num_attention_heads": 2, "intermediate_size": 16}
    model = kind(transformers.BertConfig(vocab_size=len(words), initializer_range=0.5, **sizes, **settings)).eval()
    model.save_pretrained(directory / name)
    tokenizer.save_pretrained(directory / name)
    with torch.no_grad():
        return [model(**tokenizer(text, return_tensors="pt"))[0][0] for text in texts]


tokens = run(transformers.BertModel, "encoder")
logits = run(
    transformers.BertForSequenceClassification,
    "topics",
    id2label={0: "delivery", 1: "price", 2: "quality"},
    problem_type="multi_label_classification",
)
print(json.dumps({"embeddings": [t.mean(0).tolist() for t in tokens], "scores": [row.sigmoid().tolist() for row in logits]}))
