"""Convert a pulled model to a directory that from_pretrained loads: python3 to_hugging_face.py PULLED TARGET."""

import sys

import weir

from model import LanguageModel

pulled, target = sys.argv[1:]
trained = weir.load(LanguageModel, pulled)  # It maps the weights from their file.
trained.network.save_pretrained(target, max_shard_size="200MB")
trained.tokenizer.save_pretrained(target)
