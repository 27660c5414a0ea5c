package edition

// PinnedKernels makes OpenBLAS and NumPy use the kernels of the instruction set that PyTorch uses, in the programs that a
// worker starts. In earlier editions they choose by the processor.
const PinnedKernels Edition = 6

// InstructionSets adds the setting "instruction_set" of train, replicate and reproducible commands.
const InstructionSets Edition = 6
