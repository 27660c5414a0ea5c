package edition

// PinnedKernels makes OpenBLAS and NumPy use the kernels of the instruction set that PyTorch uses, in the programs that a
// worker starts. In earlier editions they choose by the processor.
const PinnedKernels Edition = 6
