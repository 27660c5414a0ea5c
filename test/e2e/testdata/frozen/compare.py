"""compare.py CLASS DIRECTORY: fails unless the deployment predicts what the pulled model computes in PyTorch."""

import sys

import nets
import weir

records = [{f"x{i}": (i * row + 3) % 30 for i in range(12)} for row in range(4)]
net = weir.load(getattr(nets, sys.argv[1]), sys.argv[2])
local = net(weir.features(sys.argv[2], records)).softmax(1).max(1).values.tolist()
served = [max(row) for row in weir.predict("frozen", records)["probabilities"]]
assert all(abs(a - b) < 1e-5 for a, b in zip(local, served, strict=True)), (local, served)
