"""Train generated modules with Weir, and compare them with plain PyTorch and nn.Embedding(sparse=True).

Usage: check.py DIRECTORY SEED...
"""

import csv
import json
import random
import shutil
import subprocess
import sys
from pathlib import Path

import torch
import weir
from net import Net
from weir._task import rowhash

SEED, STEP_RECORDS, DAY_STEPS = 5, 16, 12
VALUES = {"user": [f"u{i}" for i in range(60)], "item": [f"i{i}" for i in range(40)], "tags": [f"t{i}" for i in range(30)]}
CATEGORIES = {"user": "user", "item": "item", "history": "item", "tags": "each(tags)"}  # whose keys each column has


def generate_tables(draw):
    """Return the tables of a module. Every module has a frozen one, a pretrained one, and two of one column."""
    tables = {}
    for number, column in enumerate(["item", "item", "user", "tags", *draw.choices(["user", "item", "tags"], k=draw.randrange(4))]):
        table = {"column": column, "dimension": draw.choice([1, 4, 4, 16, 24])}
        if column == "tags":
            table["length"] = draw.choice([2, 5])
        table["initializer"] = draw.choice([None, None, ["normal_", 0.1, 0.3], ["uniform_", -0.2, 0.4], ["constant_", 0.25], ["zeros_"]])
        tables[f"t{number}"] = table
    for table in draw.sample(list(tables.values()), draw.choice([1, 2])):
        table["frozen"] = True
    if draw.random() < 0.7:
        tables["u_history"] = tables["t0"] | {"column": "history", "length": 3, "shares": "t0"}
    else:
        tables["u_history"] = {"column": "history", "dimension": 5, "length": 3}
    return tables


def generate_optimizer(draw):
    rate = draw.choice([0.05, 0.2])
    # Adagrad multiplies the rounding error of a gradient near 0 by up to rate / epsilon. That must stay far below the tolerance.
    return draw.choice([{"name": "sgd", "learning_rate": rate}, {"name": "adagrad", "learning_rate": rate, "epsilon": 1e-2}])


def generate_records(draw, count, share=0.8):
    """Return records that have only the first share of each column's values."""

    def values(column, number=1):
        return draw.choices(VALUES[column][: int(share * len(VALUES[column]))], k=number)

    return [
        {
            "x": round(draw.gauss(0, 1), 3),
            "user": values("user")[0],
            "item": values("item")[0],
            "history": "|".join(values("item", draw.randrange(5))),
            "tags": "|".join(values("tags", draw.randrange(7))),
            "click": draw.randrange(2),
        }
        for _ in range(count)
    ]


def write_csv(path, records):
    with path.open("w", newline="") as file:
        writer = csv.DictWriter(file, records[0])
        writer.writeheader()
        writer.writerows(records)


def write_vectors(draw, path, table):
    """Write vectors for half of a table's values in one of several layouts. Return them, and the embedding's settings."""
    column, values = table["column"], VALUES[table["column"]]
    vectors = {value: [round(draw.gauss(0, 0.5), 4) for _ in range(table["dimension"])] for value in draw.sample(values, len(values) // 2)}
    layout = draw.choice(["list", "columns", "json"])
    path = path.with_suffix(".jsonl" if layout == "json" else ".csv")
    if layout == "json":
        path.write_text("".join(json.dumps({column: value, "note": "a", "embedding": vector}) + "\n" for value, vector in vectors.items()))
        return vectors, {"from": f"${{inputs.{path.stem}}}"}
    if layout == "list":
        write_csv(path, [{"id": value, "v": str(vector)} for value, vector in vectors.items()] * 2)
        return vectors, {"from": f"${{inputs.{path.stem}}}", "value": "id"}
    write_csv(path, [{column: value, "other": 1} | {f"d{i}": n for i, n in enumerate(vector)} for value, vector in vectors.items()])
    return vectors, {"from": f"${{inputs.{path.stem}}}", "vector": "d*"}


class PlainEmbedding(torch.nn.Embedding):
    """An nn.Embedding with the interface of weir.Embedding. The caller sets `records`."""

    def __init__(self, column, dimension, length):
        self.values = VALUES["item" if column == "history" else column]
        super().__init__(len(self.values), dimension, sparse=True)
        self.column, self.length = column, length

    def lists(self):
        return [[self.values.index(value) for value in r[self.column].split("|") if value][-(self.length or 1) :] for r in self.records]

    def mask(self):
        return torch.tensor([[False] * (self.length - len(ids)) + [True] * len(ids) for ids in self.lists()])

    def forward(self):
        if not self.length:
            return super().forward(torch.tensor(self.lists())[:, 0])
        ids = torch.tensor([[0] * (self.length - len(ids)) + ids for ids in self.lists()])
        return super().forward(ids) * self.mask()[:, :, None]


def initial_row(table, value, variant):
    name, *arguments = table.get("initializer") or ["uniform_", -0.05, 0.05]
    arguments = [*arguments, 0]
    key = rowhash.key(CATEGORIES[table["column"]], value)
    if name == "normal_":
        return arguments[0] + arguments[1] * torch.tensor(rowhash.normal(key, table["dimension"], SEED, variant))
    low, high = arguments[:2] if name == "uniform_" else arguments[:1] * 2
    return low + (high - low) * (torch.tensor(rowhash.uniform(key, table["dimension"], SEED, variant)) + 1) / 2


def plain_loss(net, records):
    for table in net.tables.values():
        table.records = records
    logits = net(torch.tensor([[record["x"]] for record in records]))[:, 0]
    return torch.nn.functional.binary_cross_entropy_with_logits(logits, torch.tensor([float(r["click"]) for r in records])), logits


def plain_optimizer(parameters, settings):
    if settings["name"] == "sgd":
        return torch.optim.SGD(parameters, settings["learning_rate"])
    return torch.optim.Adagrad(parameters, settings["learning_rate"], eps=settings["epsilon"])


def train_plain(settings, vectors, variants, records):
    """Return the trained module, in which values that have no row in Weir are zero, and the loss of each step."""
    tables = settings["model"]["arguments"]["tables"]
    net = Net(1, tables, PlainEmbedding)
    optimizers = [plain_optimizer([p for name, p in net.named_parameters() if not name.startswith("tables")], settings["optimizer"])]
    known = {}
    for name, table in tables.items():
        embedding = net.tables[name]
        if shared := table.get("shares"):
            embedding.weight, known[name] = net.tables[shared].weight, known[shared]
            continue
        own = vectors.get(name, {})
        rows = [torch.tensor(own[value]) if value in own else initial_row(table, value, variants[name]) for value in embedding.values]
        embedding.weight.data, known[name] = torch.stack(rows), {embedding.values.index(value) for value in own}
        optimizer = settings["embeddings"].get(f"tables.{name}", {}).get("optimizer") or settings["table"]["optimizer"]
        optimizers.append(plain_optimizer([embedding.weight], optimizer))
    losses = []
    for first in range(0, len(records), STEP_RECORDS):
        net.zero_grad()
        loss, _ = plain_loss(net, records[first : first + STEP_RECORDS])
        loss.backward()
        losses.append(loss.item())
        for optimizer in optimizers:
            optimizer.step()
        for name, embedding in net.tables.items():
            known[name].update(index for ids in embedding.lists() for index in ids)
    for name, embedding in net.tables.items():
        embedding.weight.data[[index for index in range(len(embedding.values)) if index not in known[name]]] = 0
    return net, losses


def workflow(name, settings, files):
    """Return a workflow that trains on two days at once, and on one after the other with other numbers of processes."""

    def split(data):
        categories = ["user", "item", "each(history) as item", "each(tags)"]
        return {
            "operator": "split",
            "with": {
                "data": f"${{inputs.{data}}}",
                "test": "${inputs.test}",
                "label": "click",
                "categories": categories,
                "normalize": "none",
            },
        }

    def train(data, **more):
        return {"operator": "train", "with": settings | {"data": f"${{steps.{data}.train}}"} | more}

    whole, exported = "${steps.whole.model}", "${steps.export.model}"
    steps = {
        "days": split("days"),
        "day1": split("day1"),
        "whole": train("days", workers=1, servers=1, validation="${steps.days.test}", validate_every=1000),
        "first": train("day1", workers=2, servers=3, checkpoint_every=4, copies=1),
        "second": train("days", workers=1, servers=2, copies=2, **{"from": "${steps.first.model}"}),
        "evaluate": {"operator": "evaluate", "with": {"data": "${steps.days.test}", "model": whole}},
        "export": {"operator": "export", "with": {"model": whole, "name": name}},
        "predict": {"operator": "predict", "with": {"data": "${inputs.test}", "model": exported, "to": "predictions.csv"}},
        "deploy": {"operator": "deploy", "with": {"model": exported, "name": name}},
    }
    paths = {"days": "days", "day1": "days/1.csv", "test": "test.csv"} | {file.stem: file.name for file in files}
    inputs = {name: {"type": "file", "default": path} for name, path in paths.items()}
    return {"apiVersion": "weir/v1", "kind": "Workflow", "name": name, "seed": SEED, "inputs": inputs, "steps": steps}


def cli(directory, *arguments):
    done = subprocess.run(["weir", *arguments], cwd=directory, capture_output=True, text=True, check=False)
    assert done.returncode == 0 or "never fired, so run" in done.stderr, f"weir {' '.join(arguments)}\n{done.stdout}{done.stderr}"
    return done.stdout


def compare(subject, got, want):
    torch.testing.assert_close(torch.as_tensor(got), torch.as_tensor(want), rtol=0, atol=2e-5, msg=lambda text: f"{subject}: {text}")


def check(seed, directory):
    draw, name = random.Random(seed), f"tables{seed}"
    (directory / "days").mkdir(parents=True)
    shutil.copy(Path(__file__).with_name("net.py"), directory)
    tables, vectors, embeddings = generate_tables(draw), {}, {}
    own = [name for name, table in tables.items() if table["column"] != "history"]
    for table in draw.sample(own, draw.choice([1, 2])):
        vectors[table], embeddings[f"tables.{table}"] = write_vectors(draw, directory / table, tables[table])
    for table in own:
        if not tables[table].get("frozen") and draw.random() < 0.4:
            embeddings.setdefault(f"tables.{table}", {})["optimizer"] = generate_optimizer(draw)
    settings = {
        "model": {"class": "net:Net", "arguments": {"tables": tables}},
        "optimizer": generate_optimizer(draw),
        "table": {"optimizer": generate_optimizer(draw)} | draw.choice([{}, {"disk": True, "memory": "64MiB"}]),
        "embeddings": embeddings,
        **{"replicas": 2, "batch": STEP_RECORDS // 2, "partitions": 3, "epochs": 1, "order": "file"},
    }
    tables = settings["model"]["arguments"]["tables"] = dict(sorted(tables.items()))
    records, test = generate_records(draw, 2 * DAY_STEPS * STEP_RECORDS), generate_records(draw, 50, share=1)
    write_csv(directory / "days" / "1.csv", records[: len(records) // 2])
    write_csv(directory / "days" / "2.csv", records[len(records) // 2 :])
    write_csv(directory / "test.csv", test)
    (directory / "workflow.yaml").write_text(json.dumps(workflow(name, settings, directory.glob("t[0-9].*")), indent=1))
    faults = [f"first/ps/{draw.randrange(3)}@{draw.randrange(1, 8)}", "first/worker/1@9", f"second/ps/0@{draw.randrange(1, 10)}"]
    cli(directory, "submit", "workflow.yaml", "--watch", *(f"--fault={fault}" for fault in faults))

    run = json.loads(cli(directory, "run", "show", "last", "-o", "json"))
    outputs = {step["name"]: step.get("outputs") for step in run["steps"]}
    assert outputs["second"]["digest"] == outputs["whole"]["digest"], "faults, servers or the warm start changed the model"
    cli(directory, "model", "pull", name, "pulled")
    layout = json.loads((directory / "pulled" / "model.json").read_text())["spec"]["layout"]
    variants = {stored["name"].removeprefix("tables."): stored.get("variant", 0) for stored in layout["embeddings"]}
    plain, losses = train_plain(settings, vectors, variants, records)

    curve = list(csv.DictReader(cli(directory, "run", "metrics", "last", "--step", "whole", "-o", "csv").splitlines()))
    compare("losses", [float(point["loss"]) for point in curve if point["loss"]], losses)
    loaded = weir.load(Net, directory / "pulled")
    with torch.no_grad():
        for table, embedding in plain.tables.items():
            with weir.records({embedding.column: embedding.values}):
                rows = loaded.tables[table]()
            compare(f"rows of {table}", rows[:, -1] if embedding.length else rows, embedding.weight)
        loss, logits = plain_loss(plain, test)
    compare("evaluation", outputs["evaluate"]["log_loss"], loss.item())
    compare("validation", outputs["whole"]["score"], loss.item())
    cli(directory, "run", "fetch", "last", "predict.table", "predictions.csv")
    written = csv.DictReader((directory / "predictions.csv").read_text().splitlines())
    compare("predict step", [float(record["probability_1"]) for record in written], logits.sigmoid())
    served = json.loads(cli(directory, "predict", name, "--file", "test.csv", "-o", "json"))
    compare("deployment", served["probabilities"], logits.abs().sigmoid())  # of the predicted class
    cli(directory, "deployment", "rm", name)
    print(f"seed {seed}: {len(tables)} embeddings in {1 + max(stored.get('table', 0) for stored in layout['embeddings'])} tables")


if __name__ == "__main__":
    for argument in sys.argv[2:]:
        try:
            check(int(argument), Path(sys.argv[1]) / argument)
        except AssertionError as error:
            sys.exit(f"seed {argument}: {error}")
