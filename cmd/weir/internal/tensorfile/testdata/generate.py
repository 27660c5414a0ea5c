"""Write the files of TestDigestsDependOnlyOnValues. Each "same" file has the values of "base", and "other" changes w."""

import numpy as np
import torch
from safetensors.torch import save_file


class Exits:
    def __reduce__(self):
        return exec, ("raise SystemExit",)


w = torch.arange(6.0).view(2, 3)
rest = {"steps": [torch.tensor(7), torch.empty(0, 2)], "short": torch.ones(2, dtype=torch.uint16), "module": torch.nn.PReLU()}
strided = torch.cat([torch.full((1, 2), 9.0), w.T])[1:].T
cycle = [Exits(), 2**40, 2**70, b"x", {1.5}]
cycle.append(cycle)

torch.save({"w": w, "best": {"/first/run": w[1]}, **rest}, "base.pt")
torch.save({**rest, "best": {"/second/run": strided[1]}, "w": torch.nn.Parameter(strided), "cycle": cycle}, "same.pt", pickle_protocol=5)
torch.save({"w": w.view(3, 2).T, "best": {"/first/run": w[1]}, **rest}, "other.pt")

save_file({"w": w, "b": torch.ones(1)}, "base.safetensors")
save_file({"w": w, "b": torch.ones(1)}, "same.safetensors", {"time": "12:00"})
save_file({"w": w.view(3, 2), "b": torch.ones(1)}, "other.safetensors")

np.savez("base.npz", w=w, b=1)
np.savez_compressed("same.npz", b=1, w=w)
np.savez("other.npz", w=w + 1, b=1)
