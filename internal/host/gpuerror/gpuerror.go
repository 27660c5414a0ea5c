// Package gpuerror recognizes the hardware errors of GPUs in the output of a program.
//
// It reads text because that is all that modules, loops and arbitrary commands have in common, and because an error in a
// thread of NCCL aborts the process without a Python exception. Any program can print such text, so a match may affect
// only the run that printed it (GA6 in agent/DESIGN.md).
//
// The sources are the enum cudaError in NVIDIA's driver_types.h, with the messages of cudaGetErrorString; NVML's
// nvmlReturn_t; and PyTorch's c10/cuda/CUDAFunctions.cpp.
package gpuerror

import (
	"cmp"
	"strings"
)

// messages lists the errors that another GPU may not have. It omits those that NVIDIA attributes to the program alone,
// such as an illegal address (700), a device-side assertion (710) and, despite its name, a hardware stack error (714).
var messages = []string{
	"uncorrectable ECC error encountered", // cudaErrorECCUncorrectable
	"uncorrectable NVLink error detected", // cudaErrorNvlinkUncorrectable
	"GPU is lost",                         // NVML_ERROR_GPU_IS_LOST
	"GPU requires reset",                  // NVML_ERROR_RESET_REQUIRED

	// A program or the setup of a node can cause the rest too. They count, because a needless retry costs less than a lost job.
	"Invalid access of peer GPU memory over nvlink or a hardware error", // cudaErrorContained
	"unspecified launch failure",                                        // cudaErrorLaunchFailure
	"CUDA error: unknown error",                                         // cudaErrorUnknown
}

// accessMessages lists the errors of a process that cannot open its GPU. The GPU may be gone, but another process may also
// hold it exclusively, or this build of PyTorch may not fit the driver.
var accessMessages = []string{
	"busy or unavailable", // cudaErrorDevicesUnavailable
	"CUDA unknown error",
	"CUDA driver initialization failed",
	"No CUDA GPUs are available",
	"PyTorch finds too few usable GPUs", // weir/gpu.py
}

// Find returns the first hardware error in a text, or "" if there is none. The result is a constant, so it contains no
// secret and is the same for each process that fails in this way.
func Find(text string) string { return cmp.Or(find(text, messages), find(text, accessMessages)) }

// FindConclusive is like Find, but ignores the errors that even a correct program can get from a healthy GPU.
func FindConclusive(text string) string { return find(text, messages) }

func find(text string, messages []string) string {
	for line := range strings.Lines(text) {
		if !strings.Contains(line, "CUDA") && !strings.Contains(line, "Cuda") && !strings.Contains(line, "GPU") {
			continue // Other libraries use some of the same words.
		}
		for _, message := range messages {
			if strings.Contains(line, message) {
				return message
			}
		}
	}
	return ""
}
