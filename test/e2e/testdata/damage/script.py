"""A reproducible script, whose run leaves checkpoints, a journal, metrics and MLflow records in the store."""

import mlflow
import torch
import weir

model = torch.nn.Linear(200, 200)
optimizer = torch.optim.SGD(model.parameters(), lr=0.1)
for step in weir.checkpoint().steps(6):
    loss = model(torch.randn(4, 200)).square().mean()
    loss.backward()
    optimizer.step()
    optimizer.zero_grad()
    weir.report(step, loss=loss.item())
    mlflow.log_metric("loss", loss.item(), step)
mlflow.log_text("logged", "note.txt")
mlflow.initialize_logged_model()
