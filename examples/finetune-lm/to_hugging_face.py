"""Convert a pulled model to a directory that from_pretrained loads: python3 to_hugging_face.py PULLED TARGET."""

import sys

import weir
from peft import PeftModel

from model import LanguageModel

pulled, target = sys.argv[1:]
trained = weir.load(LanguageModel, pulled)  # A ChatModel has the same weights.
network = trained.network
if isinstance(network, PeftModel):
    network = network.merge_and_unload()  # The result does not need PEFT.
network.save_pretrained(target)
trained.tokenizer.save_pretrained(target)
