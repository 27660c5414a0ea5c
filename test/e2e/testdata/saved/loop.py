"""A plain loop that logs to MLflow and TensorBoard, and saves a checkpoint with its state dict."""

import time
from pathlib import Path

import mlflow
import torch
import weir
from net import Net
from torch.utils.tensorboard import SummaryWriter

mlflow.set_experiment("research")
net, writer = Net(4), SummaryWriter("events")
optimizer = torch.optim.SGD(net.parameters(), lr=0.5)
writer.add_scalar("Loss/val", 9, 0)
with mlflow.start_run() as run:
    mlflow.log_param("output", Path("out").absolute())
    for step in weir.checkpoint().steps(30):
        x = torch.randn(16, 2)
        loss = torch.nn.functional.cross_entropy(net(x), x.argmax(1))
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        mlflow.log_metric("countdown", 30 - step, step=step)
        if step == 4:  # No restart repeats this.
            writer.add_scalar("Loss/val", torch.tensor(0.25), step)
        if step % 10 == 9:
            writer.add_scalar("rounds", -1, step)
            weir.report(step // 10, rounds=step // 10)
        time.sleep(0.1)  # It stands for a larger model, whose progress is displayed.
assert [m.step for m in mlflow.MlflowClient().get_metric_history(run.info.run_id, "countdown")] == list(range(30))
mlflow.log_metric("late", 7)
torch.save({"model": net.state_dict(), "optimizer": optimizer.state_dict()}, "last.pt")
