"""An Accelerate loop with all_gather in its loss. Three lines are changed for Weir."""

import common
import torch
import weir  # changed
from accelerate import Accelerator
from accelerate.utils import set_seed
from torch.distributed.nn.functional import all_gather

accelerator = Accelerator(cpu=True, gradient_accumulation_steps=2)
set_seed(1)
model = torch.nn.Sequential(torch.nn.Linear(12, 37), torch.nn.Dropout(0.2), torch.nn.Tanh(), torch.nn.Linear(37, 5))
optimizer = torch.optim.AdamW(model.parameters(), 0.01)
scheduler = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, 120)
loader = torch.utils.data.DataLoader(common.NoisyPoints(288, 0.1), 4, shuffle=True)
model, optimizer, loader, scheduler = accelerator.prepare(model, optimizer, loader, scheduler)
for _ in weir.checkpoint().epochs(3):  # changed
    for _, (x, _) in weir.checkpoint().batches(loader):  # changed
        with accelerator.accumulate(model):
            queries, keys = model(torch.cat([x, x])).chunk(2)
            labels = torch.arange(len(x)) + len(x) * accelerator.process_index
            loss = torch.nn.functional.cross_entropy(queries @ torch.cat(all_gather(keys)).T, labels)
            accelerator.backward(loss)
            optimizer.step()
            scheduler.step()
            optimizer.zero_grad()
        common.trace(x, loss)
common.result(last=model.state_dict())
accelerator.end_training()
