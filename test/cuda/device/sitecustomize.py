"""With this directory on PYTHONPATH, PyTorch finds a device of fakecuda.cpp for each entry of CUDA_VISIBLE_DEVICES."""

import ctypes
import functools
import os
import sys
from importlib.machinery import PathFinder, SourceFileLoader
from pathlib import Path

CONTEXT_BYTES = 600 << 20  # what a process takes on a device besides its tensors


class HostMemory:
    """The functions of the CUDA runtime that pin existing memory. They return its error codes."""

    def __init__(self):
        self.ends = {}

    def cudaHostRegister(self, address, size, flags):  # noqa: N802
        if any(first < address + size and address < end for first, end in self.ends.items()):
            return 712  # cudaErrorHostMemoryAlreadyRegistered
        self.ends[address] = address + size
        return 0

    def cudaHostUnregister(self, address):  # noqa: N802
        return 0 if self.ends.pop(address, None) else 713  # cudaErrorHostMemoryNotRegistered


class Runtime:
    """Replacements for the functions of torch.cuda that the CPU build lacks."""

    def __init__(self, torch, library):
        self.torch = torch
        self.library = library
        self.host_memory = HostMemory()
        self.generators = []

    def install(self, count):
        generators = self.generators = [self.torch.Generator() for _ in range(count)]
        for generator in generators:
            generator.seed()  # An unseeded GPU differs in each process.
            self.torch.ops.fakecuda.use(generator)
        self.torch.backends.cuda.is_built = lambda: True
        vars(self.torch.cuda).update(
            counters=self.counters,
            # Devices
            _lazy_init=self.initialize,
            # The compiler needs distinct, hashable functions.
            _exchange_device=functools.partial(self.library.fake_exchange_device),
            _maybe_exchange_device=functools.partial(self.library.fake_exchange_device),
            current_device=lambda: self.library.fake_exchange_device(-1),
            set_device=self.set_device,
            device_count=lambda: count,
            get_device_name=lambda device=None: os.environ.get("FAKE_GPU", "Fake A100"),
            get_device_capability=lambda device=None: (8, 0),
            is_available=lambda: True,
            is_bf16_supported=lambda including_emulation=True: True,
            is_current_stream_capturing=lambda: False,
            synchronize=lambda device=None: None,
            # Random numbers
            default_generators=tuple(generators),
            manual_seed=lambda seed: self.generator().manual_seed(seed),
            manual_seed_all=lambda seed: [each.manual_seed(seed) for each in generators],
            get_rng_state=lambda device=None: self.generator(device).get_state(),
            set_rng_state=lambda state, device=None: self.generator(device).set_state(state),
            get_rng_state_all=lambda: [each.get_state() for each in generators],
            set_rng_state_all=lambda states: [each.set_state(state) for each, state in zip(generators, states, strict=False)],
            # Memory
            cudart=lambda: self.host_memory,
            empty_cache=lambda: None,
            memory_allocated=lambda device=None: self.counters()["allocated"],
            memory_reserved=lambda device=None: self.counters()["allocated"],
            max_memory_reserved=lambda device=None: self.counters()["peak"],
            mem_get_info=self.free_and_total_bytes,
        )
        for name in "get_rng_state", "set_rng_state", "get_rng_state_all", "set_rng_state_all":
            setattr(self.torch.cuda.random, name, getattr(self.torch.cuda, name))

    def generator(self, device=None):
        index = device if device is None or isinstance(device, int) else self.torch.device(device).index
        return self.generators[self.library.fake_exchange_device(-1) if index is None else index]

    def counters(self):
        names = ("uploaded", "downloaded", "allocated", "peak", "pinned", "waits")
        return {name: ctypes.c_long.in_dll(self.library, "fake_" + name).value for name in names}

    def initialize(self):
        self.torch.cuda._initialized = True

    def set_device(self, device):
        self.initialize()
        self.library.fake_exchange_device(device if isinstance(device, int) else self.torch.device(device).index)

    def free_and_total_bytes(self, device=None):
        total = int(os.environ.get("FAKE_GPU_BYTES", 1 << 30))
        return total - CONTEXT_BYTES - self.counters()["allocated"], total


class Loader(SourceFileLoader):
    def exec_module(self, module):
        count = len(os.environ["CUDA_VISIBLE_DEVICES"].split(","))
        library = ctypes.CDLL(str(Path(__file__).with_name("fakecuda.so")))  # It must register before PyTorch looks for CUDA.
        ctypes.c_int.in_dll(library, "fake_count").value = count
        super().exec_module(module)
        Runtime(module, library).install(count)


class Finder:
    """Defers the work until a program imports PyTorch, so that other programs start as quickly as usual."""

    def find_spec(self, name, path=None, target=None):
        if name != "torch" or not os.environ.get("CUDA_VISIBLE_DEVICES"):
            return None
        spec = PathFinder.find_spec(name, path)
        if spec is not None:
            spec.loader = Loader(name, spec.origin)
        return spec


sys.meta_path.insert(sys.meta_path.index(PathFinder), Finder())
