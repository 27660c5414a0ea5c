import torch


class Net(torch.nn.Linear):
    def __init__(self):
        super().__init__(2, 1)
        # The test backdates objects to before the cluster's first run. The collector spares such objects up to 1 MiB.
        self.register_buffer("ballast", torch.randn(400_000))
