"""An argparse script. Its learning rate is a default."""

import argparse
import os

import torch

parser = argparse.ArgumentParser()
parser.add_argument("--lr", type=float, default=0.125)
parser.add_argument("--batch-size", type=int, default=4)
parser.add_argument("--upload", default=f"https://bot:{os.environ['UPLOAD']}@example.test/models")
parser.add_argument("--label", default=os.environ["UPLOAD"])
args = parser.parse_args()
model = torch.nn.Linear(2, 1)
optimizer = torch.optim.SGD(model.parameters(), lr=args.lr)
model(torch.ones(args.batch_size, 2)).sum().backward()
optimizer.step()
