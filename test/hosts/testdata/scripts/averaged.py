"""A classifier with an EMA and a GradScaler that skips steps. Three lines are changed for Weir."""

import copy

import common
import torch
import torch.distributed as dist
import weir  # changed
from torch.optim.swa_utils import AveragedModel, get_ema_multi_avg_fn
from torch.utils.data import DataLoader, DistributedSampler


def train_one_epoch(model, ema, loader, optimizer, scaler):
    total = 0.0
    model.train()
    for _, (x, y) in weir.checkpoint().batches(loader):  # changed
        optimizer.zero_grad()
        with torch.autocast("cpu", torch.float16):
            loss = torch.nn.functional.cross_entropy(model(x), y)
        scaler.scale(loss).backward()
        scaler.step(optimizer)
        scaler.update()
        ema.update_parameters(model)
        total += loss.item()
        common.trace(x, loss)
    return total / len(loader)


def main():
    dist.init_process_group("gloo")
    torch.manual_seed(1)
    net = common.classifier()
    ema = AveragedModel(net, multi_avg_fn=get_ema_multi_avg_fn(0.9))
    model = torch.nn.parallel.DistributedDataParallel(net)
    optimizer = torch.optim.SGD(model.parameters(), 0.1, momentum=0.9)
    scheduler = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, 3)
    scaler = torch.amp.GradScaler("cpu", init_scale=2.0**19, growth_interval=4)
    points = common.NoisyPoints(288, 0.1)
    loader = DataLoader(points, 8, sampler=DistributedSampler(points), num_workers=1, multiprocessing_context="fork")
    highest, best, history = 0.0, None, []
    for epoch in weir.checkpoint().epochs(3):  # changed
        loader.sampler.set_epoch(epoch)
        history.append(train_one_epoch(model, ema, loader, optimizer, scaler))
        scheduler.step()
        if history[-1] > highest:  # so that the best model precedes the faults
            highest, best = history[-1], copy.deepcopy(ema.state_dict())
    common.result(last=net.state_dict(), ema=ema.state_dict(), best=best, history=[torch.tensor(history)])
    dist.destroy_process_group()


if __name__ == "__main__":
    main()
