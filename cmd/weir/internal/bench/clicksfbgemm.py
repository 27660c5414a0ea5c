"""A peer of weir bench clicks: the DeepFM of clicksweir.go with FBGEMM's table-batched embeddings. See clickspeers.go."""

import time
from concurrent.futures import ThreadPoolExecutor
from importlib.metadata import version
from typing import Any

import torch  # before PyArrow, whose wheel loads a libstdc++ that may be too old for conda's PyTorch

# isort: split
import pyarrow as pa
from clickspeer import CATEGORIES, COUNTS, Round, buckets, log_loss, read
from fbgemm_gpu.split_embedding_configs import EmbOptimType
from fbgemm_gpu.split_table_batched_embeddings_ops_training import ComputeDevice, EmbeddingLocation, SplitTableBatchedEmbeddingBagsCodegen
from torch import Tensor, nn

COLUMNS = COUNTS + CATEGORIES
BATCH = 4 * 512  # Weir's default replicas, times its batch
FACTORS = 16
WIDTH = 20  # The factors and a linear weight, padded to the multiple of 4 that FBGEMM requires.
FACTOR_SCALE = 0.05  # as in model/table.go
PILOT_STEPS = 20
PILOT_ROUNDS = 3  # The fastest round counts, so that a brief disturbance does not select too few threads.


class Data:
    """The records as row numbers, in tensors of the shape [columns, records]. Row 0 is for values that training has not seen."""

    def __init__(self, job: Round, known: dict[str, pa.Array]) -> None:
        train, test = pa.concat_tables(map(read, job.days)), read(job.test)
        self.labels, self.test_labels = torch.tensor(train["click"].to_numpy()).float(), test["click"].to_numpy()
        self.train = torch.empty(len(COLUMNS), len(train), dtype=torch.int32)
        self.test = torch.empty(len(COLUMNS), len(test), dtype=torch.int32)

        def encode(i: int, name: str) -> pa.Array:
            parts = [buckets(table[name]) if name in COUNTS else table[name].combine_chunks() for table in (train, test)]
            earlier = known.get(name, parts[0][:0])
            encoded = pa.concat_arrays([earlier, *parts]).dictionary_encode()  # numbers the values in order of appearance
            rows = encoded.indices.to_numpy()[len(earlier) :] + 1
            train_rows, test_rows = rows[: len(train)], rows[len(train) :]
            size = max(len(earlier), int(train_rows.max()))
            self.train.numpy()[i], self.test.numpy()[i] = train_rows, test_rows * (test_rows <= size)
            return encoded.dictionary[:size]

        with ThreadPoolExecutor(job.cores) as pool:
            self.vocabularies = dict(zip(COLUMNS, pool.map(encode, range(len(COLUMNS)), COLUMNS), strict=True))


class DeepFM(nn.Module):
    def __init__(self, sizes: list[int]) -> None:
        super().__init__()
        specs = [(size + 1, WIDTH, EmbeddingLocation.HOST, ComputeDevice.CPU) for size in sizes]
        adagrad = EmbOptimType.EXACT_ROWWISE_ADAGRAD  # the usual choice: faster than one sum per value, with the same log loss
        self.tables = SplitTableBatchedEmbeddingBagsCodegen(specs, optimizer=adagrad, learning_rate=0.02, eps=1e-10)
        for table in self.tables.split_embedding_weights():
            table.zero_()[1:, :FACTORS].uniform_(-FACTOR_SCALE, FACTOR_SCALE)
        self.layers = nn.Sequential(nn.Linear(len(sizes) * FACTORS, 64), nn.ReLU(True), nn.Linear(64, 32), nn.ReLU(True), nn.Linear(32, 1))
        for layer in self.layers[::2]:
            nn.init.kaiming_uniform_(layer.weight)
        self.optimizer = torch.optim.Adam(self.layers.parameters(), 0.001, fused=True)

    def forward(self, rows: Tensor) -> Tensor:
        values = self.tables(rows.flatten().long(), torch.arange(rows.numel() + 1)).view(rows.shape[1], -1, WIDTH)
        factors, weights, _ = values.split([FACTORS, 1, WIDTH - FACTORS - 1], 2)
        factors = factors.contiguous()
        sums, flat = factors.sum(1), factors.flatten(1)
        return weights.sum((1, 2)) + ((sums * sums).sum(1) - (flat * flat).sum(1)) / 2 + self.layers(flat).squeeze(1)

    def fit(self, rows: Tensor, labels: Tensor) -> None:
        for batch, targets in zip(rows.split(BATCH, 1), labels.split(BATCH), strict=True):
            nn.functional.binary_cross_entropy_with_logits(self(batch), targets).backward()  # also updates the tables
            self.optimizer.step()
            self.optimizer.zero_grad()

    def table_state(self) -> list[Tensor]:
        return [*self.tables.split_embedding_weights(), *(state[0] for state in self.tables.split_optimizer_states())]

    def state(self) -> dict[str, Any]:
        return {"tables": self.table_state(), "layers": self.layers.state_dict(), "optimizer": self.optimizer.state_dict()}

    def restore(self, saved: dict[str, Any]) -> None:
        for table, earlier in zip(self.table_state(), saved["tables"], strict=True):
            table[: len(earlier)] = earlier
        self.layers.load_state_dict(saved["layers"])
        self.optimizer.load_state_dict(saved["optimizer"])


def fastest_threads(data: Data, cores: int) -> int:
    """Times the first training steps on a temporary model, which also warms PyTorch up."""
    rows, labels = data.train[:, : PILOT_STEPS * BATCH], data.labels[: PILOT_STEPS * BATCH]
    net = DeepFM(rows.amax(1).tolist())
    net.fit(rows, labels)

    def seconds(threads: int) -> float:
        torch.set_num_threads(threads)
        began = time.perf_counter()
        net.fit(rows, labels)
        return time.perf_counter() - began

    return min(PILOT_ROUNDS * sorted({1, min(2, cores), min(8, cores), cores}), key=seconds)


def main(job: Round) -> None:
    description = f"{version('fbgemm-gpu-cpu')}, PyTorch {torch.__version__}, PyArrow {pa.__version__}"
    with job.measure("split"):
        saved = torch.load(job.model, weights_only=False) if job.model.exists() else {}
        data = Data(job, saved.get("vocabularies", {}))
    if "train" in job.steps:
        threads = fastest_threads(data, job.cores)
        description += f", row-wise Adagrad, {threads} thread{'s' * (threads != 1)}"
        torch.set_num_threads(threads)
        torch.manual_seed(1)
        with job.measure("train"):
            net = DeepFM([len(values) for values in data.vocabularies.values()])
            if saved:
                net.restore(saved)
            order = torch.randperm(len(data.labels)) if job.shuffled else slice(None)
            net.fit(data.train[:, order], data.labels[order])
            torch.save(net.state() | {"vocabularies": data.vocabularies}, job.model, pickle_protocol=5)
    if "evaluate" in job.steps:
        with job.measure("evaluate") as cost, torch.no_grad():
            cost["log_loss"] = log_loss(torch.cat([net(batch) for batch in data.test.split(BATCH, 1)]).numpy(), data.test_labels)
    job.report(description)


if __name__ == "__main__":
    main(Round())
