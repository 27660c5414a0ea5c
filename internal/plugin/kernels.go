package plugin

import (
	"fmt"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sys/cpu"
)

// With PinnedKernels in the environment, OpenBLAS and NumPy use the kernels of the instruction set that PyTorch uses. With
// NativeKernels, they choose by the processor. The agent pins them for workers. An agent and its tasks can be of different
// releases, so these strings are final.
const (
	kernelsVariable = "WEIR_KERNELS_EDITION"
	PinnedKernels   = kernelsVariable + "=6"
	NativeKernels   = kernelsVariable + "=1"
)

// CapabilityVariable has the result of CapabilityFor in a worker whose step has an instruction set. The agent sets it.
const CapabilityVariable = "WEIR_KERNELS_CAPABILITY"

// NumPy refuses to start if both are set.
const (
	numpyEnabled  = "NPY_ENABLE_CPU_FEATURES"
	numpyDisabled = "NPY_DISABLE_CPU_FEATURES"
)

// kernelSelectors are the variables by which libraries select their kernels when they are loaded.
var kernelSelectors = []string{"ATEN_CPU_CAPABILITY", "MKL_CBWR", "ONEDNN_MAX_CPU_ISA", "OPENBLAS_CORETYPE", numpyEnabled, numpyDisabled}

// pinsKernels reports whether the environment of a worker or fork server has PinnedKernels.
func pinsKernels(hostEnv []string) bool {
	for _, variable := range slices.Backward(hostEnv) {
		if strings.HasPrefix(variable, kernelsVariable+"=") {
			return variable == PinnedKernels
		}
	}
	return false
}

// OverridesKernels reports whether a worker's programs must use kernels that the user has selected, which a fork server
// has not loaded.
func OverridesKernels(hostEnv []string) bool {
	return pinsKernels(hostEnv) && slices.ContainsFunc(hostEnv, func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		name, isPassed := strings.CutPrefix(name, SecretPrefix)
		return isPassed && slices.Contains(kernelSelectors, name)
	})
}

// processor holds the CPU properties that determine the choice of kernels.
type processor struct {
	arch  string // as in GOARCH
	level int    // the x86-64 microarchitecture level, from 1 to 4
}

func thisProcessor() processor {
	x := &cpu.X86
	p := processor{arch: runtime.GOARCH, level: 1}
	for _, hasNextLevel := range []bool{
		x.HasSSSE3 && x.HasSSE41 && x.HasSSE42 && x.HasPOPCNT,
		x.HasAVX2 && x.HasFMA && x.HasBMI1 && x.HasBMI2,
		x.HasAVX512F && x.HasAVX512CD && x.HasAVX512BW && x.HasAVX512DQ && x.HasAVX512VL,
	} {
		if !hasNextLevel {
			break
		}
		p.level++
	}
	return p
}

// CapabilityFor returns the capability for a value of the setting instruction_set. It fails if this machine lacks the
// instructions, because other kernels would compute another result.
func CapabilityFor(instructionSet string) (string, error) {
	return thisProcessor().capabilityFor(instructionSet)
}

func (p processor) capabilityFor(instructionSet string) (string, error) {
	switch {
	case instructionSet == "portable":
		return portable, nil
	case instructionSet == avx2 && p.level >= 3, instructionSet == avx512 && p.level >= 4:
		return instructionSet, nil
	}
	return "", fmt.Errorf("instruction_set: the CPU of this machine lacks %s; select other nodes with 'where', or remove the setting", instructionSet)
}

// CommandKernels returns only those variables of CommandEnvironment that select kernels.
func CommandKernels(capability string) []string {
	all := append(backendVariables(capability), kernelVariables(thisProcessor(), capability, nil)...)
	return slices.DeleteFunc(all, func(variable string) bool { return strings.HasPrefix(variable, numpyEnabled+"=") })
}

// The CPU features that NumPy may use at each level. NumPy ignores feature names from its other releases. The lists name
// the features to enable rather than those to disable, because NumPy fails if a feature that it was compiled for is
// disabled.
const (
	numpyLevel2 = "X86_V2 SSSE3 SSE41 POPCNT SSE42"
	numpyLevel3 = numpyLevel2 + " X86_V3 AVX F16C FMA3 AVX2"
	numpyLevel4 = numpyLevel3 + " X86_V4 AVX512F AVX512CD AVX512_SKX"
)

// kernelVariables returns the variables that pin the kernels. userNames are the variables that the user sets.
// OpenBLAS does not check that the processor can run the kernels, so the selected kernels never exceed the processor's
// level.
func kernelVariables(p processor, capability string, userNames []string) []string {
	if p.arch == "arm64" {
		return []string{"OPENBLAS_CORETYPE=ARMV8"}
	}
	if p.arch != "amd64" {
		return nil
	}
	var core, features string
	switch {
	case capability == avx512 && p.level >= 4:
		core, features = "SkylakeX", numpyLevel4
	case capability != portable && p.level >= 3:
		core, features = "Haswell", numpyLevel3
	case p.level >= 2:
		core, features = "Nehalem", numpyLevel2
	default:
		return []string{"OPENBLAS_CORETYPE=Prescott"}
	}
	if slices.Contains(userNames, numpyDisabled) {
		return []string{"OPENBLAS_CORETYPE=" + core}
	}
	return []string{"OPENBLAS_CORETYPE=" + core, numpyEnabled + "=" + features}
}

// CommandEnvironment is like Environment, but for a user's own command, so it does not set NumPy's features. NumPy warns
// about unknown feature names, which would fail a script that has turned warnings into errors. A module is not affected,
// because it is loaded after NumPy.
func CommandEnvironment(hostEnv []string, packagePath, capability string) []string {
	return slices.DeleteFunc(Environment(hostEnv, packagePath, capability), func(variable string) bool {
		return strings.HasPrefix(variable, numpyEnabled+"="+numpyLevel2) && !slices.Contains(hostEnv, SecretPrefix+variable)
	})
}
