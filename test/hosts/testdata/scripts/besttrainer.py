"""A Trainer that loads its best checkpoint on every rank. The argument selects the best epoch: "first" or "last"."""

import sys
from pathlib import Path

import torch
import torch.distributed as dist
import transformers


class Line(torch.nn.Linear):
    def forward(self, x, labels):
        return {"loss": (super().forward(x).squeeze(1) - labels).square().mean()}


torch.manual_seed(0)
train = [{"x": x, "labels": x.sum()} for x in torch.randn(64, 3)]
validation = [{"x": x, "labels": -x.sum()} for x in torch.randn(32, 3)]
arguments = transformers.TrainingArguments(
    "out",
    use_cpu=True,
    learning_rate=0.1,
    eval_strategy="epoch",
    save_strategy="epoch",
    save_total_limit=1,
    load_best_model_at_end=True,
    greater_is_better=sys.argv[1] == "last",
    report_to=[],
)
trainer = transformers.Trainer(Line(3, 1), arguments, train_dataset=train, eval_dataset=validation)
trainer.train()
results = [None] * dist.get_world_size()
dist.all_gather_object(results, f"{trainer.state.best_model_checkpoint} {trainer.evaluate()['eval_loss']:.4f}")
if dist.get_rank() == 0:
    Path("result.txt").write_text("\n".join(results))
dist.destroy_process_group()
