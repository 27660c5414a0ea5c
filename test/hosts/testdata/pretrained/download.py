"""Put a model in the cache of the Hugging Face Hub, and print the cache's home: download.py NAME."""

import sys

import huggingface_hub

for name in "config.json", "model.safetensors", "tokenizer.json", "tokenizer_config.json":
    huggingface_hub.hf_hub_download(sys.argv[1], name)
print(huggingface_hub.constants.HF_HOME)
