"""Compare a fetched model with the script's own state_dict, without Weir. Further arguments are the keys that it must lack."""

import sys

import torch
from safetensors.torch import load_file

fetched, reference = load_file(sys.argv[1]), torch.load(sys.argv[2])
for key in sys.argv[3:]:
    del reference[key]
torch.testing.assert_close(fetched, dict(reference), rtol=0, atol=0)
