"""Trainer or Lightning, with MLflow and TensorBoard, and with a test after the training."""

import sys

import torch

if sys.argv[1] == "trainer":
    import transformers as hf

    config = hf.BertConfig(vocab_size=7, hidden_size=8, num_hidden_layers=1, num_attention_heads=1, intermediate_size=8)
    data = [{"input_ids": [2, 5 + i % 2, 3], "label": i % 2} for i in range(64)]
    arguments = hf.TrainingArguments("out", report_to=["mlflow", "tensorboard"], logging_steps=1, use_cpu=True)
    trainer = hf.Trainer(hf.BertForSequenceClassification(config), arguments, train_dataset=data)
    trainer.train()
    trainer.evaluate(data, metric_key_prefix="test")
else:
    import lightning.pytorch as pl

    class Line(pl.LightningModule):
        def __init__(self):
            super().__init__()
            self.layer = torch.nn.Linear(2, 1)

        def training_step(self, x):
            loss = self.layer(x).square().mean()
            self.log("loss", loss)
            return loss

        def test_step(self, x):
            self.log("test_loss", self.layer(x).square().mean())

        def configure_optimizers(self):
            return torch.optim.SGD(self.parameters(), lr=0.1)

    model, loader = Line(), torch.utils.data.DataLoader(torch.randn(64, 2), batch_size=8)
    loggers = [pl.loggers.TensorBoardLogger("out"), pl.loggers.MLFlowLogger("research")]
    trainer = pl.Trainer(max_epochs=3, log_every_n_steps=1, logger=loggers, accelerator="cpu")
    trainer.fit(model, loader)
    trainer.test(model, loader)
