"""Prints what weir.load predicts for a = b = 1, and its warnings. The arguments are pairs of a class and a directory."""

import sys
import warnings

import nets
import torch
import weir

for name, folder in zip(sys.argv[1::2], sys.argv[2::2], strict=True):
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        net = weir.load(getattr(nets, name), folder)
    with torch.no_grad():
        print(net(torch.ones(1, 2)).item(), *(warning.message for warning in caught))
