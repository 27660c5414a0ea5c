import faults
import torch
import weir
from accelerate import Accelerator
from accelerate.utils import set_seed

accelerator = Accelerator(cpu=True)
set_seed(0, device_specific=True)
model = torch.nn.Sequential(torch.nn.Linear(5, 31), torch.nn.Dropout(0.2), torch.nn.Linear(31, 1))
optimizer = torch.optim.AdamW(model.parameters(), 0.01)
optimizer.register_state_dict_pre_hook(lambda _: faults.at("save", step))
step = 0
model, optimizer = accelerator.prepare(model, optimizer)
weir.ordered(model)

checkpoint = weir.checkpoint()
step = checkpoint.last_commit() or 0
if step:
    accelerator.load_state(checkpoint.folder / "state")
faults.begin(step)
while step < faults.STEPS:
    step += 1
    batch = torch.randn(4, 5)
    loss = (model(batch) - batch[:, :1]).square().mean()
    optimizer.zero_grad()
    accelerator.backward(loss)
    optimizer.step()
    weir.report(step, loss=loss.item())
    faults.at("step", step)
    if step % faults.SAVE_EVERY == 0:
        accelerator.save_state(checkpoint.folder / "state")  # overwrites the previous save
        checkpoint.commit(step)
faults.finish(model.parameters())
