"""Run the directories that `save_pretrained` of Transformers writes: `python -m weir.runtime.pretrained`."""
