"""Computes losses and gradients of models with PyTorch, in double precision. Reads cases from standard input as JSON."""

import itertools
import json
import sys

import torch
import torch.nn.functional as F

torch.set_default_dtype(torch.float64)


def activate(x, layer):
    return {"relu": torch.relu, "tanh": torch.tanh, "sigmoid": torch.sigmoid, "none": lambda x: x}[layer.get("activation", "relu")](x)


def apply_layers(layers, image, tensors, x):
    """Applies the layers of a spec. Images are channels-last in Weir, and channels-first in PyTorch."""
    digits, first = len(str(len(layers) - 1)), None
    if image:
        height, width, channels = (image + [1])[:3]
        x = x.view(-1, height, width, channels).permute(0, 3, 1, 2)
    for i, layer in enumerate(layers):
        bias, weight = (tensors.get(f"layer{i:0{digits}}/{name}") for name in ("bias", "weight"))
        kind = layer["type"]
        if x.dim() == 4 and kind not in ("conv2d", "max_pool", "batch_norm"):
            x = x.permute(0, 2, 3, 1).flatten(1)
        if kind == "cross":
            first = x if first is None else first
            narrow = x @ tensors[f"layer{i:0{digits}}/weight_in"] if layer.get("rank") else x
            x = first * F.linear(narrow, weight.T, bias) + x
            continue
        first = None
        if kind == "dense":
            x = activate(F.linear(x, weight.T, bias), layer)
        elif kind == "conv2d":
            x = activate(F.conv2d(x, weight.permute(3, 2, 0, 1), bias), layer)
        elif kind == "max_pool":
            x = F.max_pool2d(x, layer["size"])
        elif kind == "batch_norm":
            dims = [d for d in range(x.dim()) if d != 1]
            mean, variance = (tensors[f"running/layer{i:0{digits}}/{name}"] for name in ("mean", "variance"))
            # For running averages, the difference from the batch statistics replaces the gradient.
            mean.grad = x.shape[0] * (mean - x.mean(dims)).detach()
            variance.grad = x.shape[0] * (variance - x.var(dims)).detach()
            x = F.batch_norm(x, None, None, weight, bias, training=True)
        elif kind == "layer_norm":
            x = F.layer_norm(x, x.shape[1:], weight, bias)
        else:
            raise ValueError(kind)
    if x.dim() == 4:
        x = x.permute(0, 2, 3, 1).flatten(1)
    return F.linear(x, tensors["output/weight"].T, tensors["output/bias"])


def outputs(case, tensors, table):
    spec, rows = case["spec"], case["rows"]
    x = torch.tensor(case["features"]).view(rows, -1)
    if table is None:
        return apply_layers(spec.get("layers", []), spec.get("image"), tensors, x)
    indices = torch.tensor(case["categories"])
    bags = torch.tensor(case.get("bags") or range(len(indices) + 1))
    means = F.embedding_bag(indices, table, bags, mode="mean", include_last_offset=True).view(rows, -1, table.shape[1])
    factors = spec.get("factors", 0)
    weights, vectors = means.split([table.shape[1] - factors, factors], dim=2)
    if spec.get("layers"):
        x = torch.cat([x, vectors.flatten(1)], dim=1)
    out = apply_layers(spec.get("layers", []), None, tensors, x) + weights.sum(dim=1)
    if factors and out.shape[1] == 1 and spec.get("pairs", True):
        for i, j in itertools.combinations(range(vectors.shape[1]), 2):
            out = out + (vectors[:, i] * vectors[:, j]).sum(dim=1, keepdim=True)
    return out


def task_loss(case, out):
    targets, missing = torch.tensor(case["targets"], dtype=out.dtype).view_as(out), torch.tensor(case["missing"]).view_as(out)
    total = 0
    for i, task in enumerate(case["tasks"]):
        function, known = F.mse_loss if task.get("number") else F.binary_cross_entropy_with_logits, ~missing[:, i]
        total += case["spec"]["label_weights"].get(task["name"], 1) * function(out[known, i], targets[known, i], reduction="sum")
    return total


def loss(case, out):
    if case.get("tasks"):
        return task_loss(case, out)
    if case["targets"]:
        return F.mse_loss(out[:, 0], torch.tensor(case["targets"], dtype=out.dtype), reduction="sum")
    labels = torch.tensor(case["labels"])
    if case["spec"].get("loss") == "ranking":
        margins = out[labels == 1] - out[labels == 0].T
        return F.softplus(-margins).mean() * case["rows"]
    if out.shape[1] == 1:
        return F.binary_cross_entropy_with_logits(out[:, 0], labels.to(out.dtype), reduction="sum")
    return F.cross_entropy(out, labels, reduction="sum")


def evaluate(case):
    tensors = {t["name"]: torch.tensor(t["values"], dtype=torch.float64).view(t["shape"]).requires_grad_() for t in case["tensors"]}
    table = torch.tensor(case["table"]).view(-1, case["dimension"]).requires_grad_() if case["table"] else None
    total = loss(case, outputs(case, tensors, table))
    total.backward()
    flat = [v for t in tensors.values() for v in t.grad.flatten().tolist()]

    def rounded(values):
        return [float(f"{v:.7g}") for v in values]

    return {"loss": total.item(), "gradient": rounded(flat), "table": rounded(table.grad.flatten().tolist()) if table is not None else []}


json.dump({case["name"]: evaluate(case) for case in json.load(sys.stdin)}, sys.stdout, indent=None, separators=(",", ":"))
