import faults
import torch
import torch.distributed as dist
import torch.distributed.checkpoint as dcp
import weir
from torch.distributed.checkpoint.state_dict import get_state_dict, set_state_dict
from torch.distributed.device_mesh import init_device_mesh
from torch.distributed.fsdp import fully_shard


class Writer(dcp.FileSystemWriter):
    def finish(self, metadata, results):
        faults.at("save", step)  # The shards are written, but their metadata is not.
        super().finish(metadata, results)


dist.init_process_group("gloo")
torch.manual_seed(0)
model = torch.nn.Sequential(torch.nn.Linear(5, 30), torch.nn.Dropout(0.2), torch.nn.Linear(30, 3))
fully_shard(model, mesh=init_device_mesh("cpu", (dist.get_world_size(),)))
optimizer = torch.optim.AdamW(model.parameters(), 0.01)


def state():
    model_state, optimizer_state = get_state_dict(model, optimizer)
    return {"model": model_state, "optimizer": optimizer_state}


checkpoint = weir.checkpoint()
step = checkpoint.last_commit() or 0
if step:
    dcp.load(saved := state(), checkpoint_id=checkpoint.folder / "state")
    set_state_dict(model, optimizer, model_state_dict=saved["model"], optim_state_dict=saved["optimizer"])
faults.begin(step)
while step < faults.STEPS:
    step += 1
    torch.manual_seed(step * dist.get_world_size() + dist.get_rank())
    batch = torch.randn(4, 5)
    loss = (model(batch) - batch[:, :3]).square().mean()
    optimizer.zero_grad()
    loss.backward()
    optimizer.step()
    weir.report(step, loss=loss.item())
    faults.at("step", step)
    if step % faults.SAVE_EVERY == 0:
        dcp.save(state(), storage_writer=Writer(checkpoint.folder / "state"))
        checkpoint.commit(step)
faults.finish([parameter.full_tensor() for parameter in model.parameters()])
dist.destroy_process_group()
