package plugin

import (
	"slices"
	"strings"
	"testing"
)

func TestKernelsAreNeverAboveTheProcessor(t *testing.T) {
	for _, test := range []struct {
		processor      processor
		capability     string
		core, features string
	}{
		{processor{"amd64", 4}, avx2, "Haswell", numpyLevel3},
		{processor{"amd64", 3}, avx2, "Haswell", numpyLevel3},
		{processor{"amd64", 4}, avx512, "SkylakeX", numpyLevel4},
		{processor{"amd64", 3}, avx512, "Haswell", numpyLevel3}, // Xeon Phi has only a part of AVX-512.
		{processor{"amd64", 2}, avx2, "Nehalem", numpyLevel2},   // A hypervisor may hide FMA.
		{processor{"amd64", 4}, portable, "Nehalem", numpyLevel2},
		{processor{"amd64", 1}, portable, "Prescott", ""},
		{processor{"arm64", 1}, portable, "ARMV8", ""},
		{processor{"riscv64", 1}, portable, "", ""},
	} {
		got := kernelVariables(test.processor, test.capability, nil)
		if valueOf(got, "OPENBLAS_CORETYPE") != test.core || valueOf(got, numpyEnabled) != test.features {
			t.Errorf("%+v: got %q", test, got)
		}
	}
}

// valueOf returns the value of a variable that a process gets.
func valueOf(environment []string, name string) string {
	for _, variable := range slices.Backward(environment) {
		if value, found := strings.CutPrefix(variable, name+"="); found {
			return value
		}
	}
	return ""
}

func TestAgentAndUserSelectTheKernels(t *testing.T) {
	const core, native, pinning = "OPENBLAS_CORETYPE", NativeKernels, PinnedKernels
	pinned := valueOf(kernelVariables(thisProcessor(), Capability(), nil), core)
	for name, test := range map[string]struct {
		host       []string
		want       string
		isOverride bool
	}{
		"no variable":             {[]string{core + "=Zen"}, "", false},
		"native":                  {[]string{pinning, native}, "", false},
		"native with a choice":    {[]string{native, SecretPrefix + core + "=Zen"}, "Zen", false},
		"pinned ignores the host": {[]string{pinning, core + "=Zen"}, pinned, false},
		"pinned with a choice":    {[]string{pinning, SecretPrefix + core + "=Zen"}, "Zen", true},
	} {
		got := valueOf(Environment(test.host, "", Capability()), core)
		if got != test.want || OverridesKernels(test.host) != test.isOverride {
			t.Errorf("%s: got %q and the override %v", name, got, OverridesKernels(test.host))
		}
	}
	if got := Environment([]string{pinning, SecretPrefix + numpyDisabled + "=X86_V4"}, "", Capability()); valueOf(got, numpyEnabled) != "" {
		t.Errorf("NumPy refuses %q", got)
	}
	if got := CommandEnvironment([]string{pinning}, "", Capability()); valueOf(got, numpyEnabled) != "" || valueOf(got, core) != pinned {
		t.Errorf("a script gets %q", got)
	}
}

func TestProcessorRefusesAnInstructionSetThatItLacks(t *testing.T) {
	for instructionSet, needed := range map[string]int{"portable": 1, "avx2": 3, "avx512": 4, "unknown": 5} {
		for level := 1; level <= 4; level++ {
			if _, err := (processor{"amd64", level}).capabilityFor(instructionSet); (err == nil) != (level >= needed) {
				t.Errorf("%s at level %d: %v", instructionSet, level, err)
			}
		}
	}
}

func TestInstructionSetOfTheStepOverridesTheNode(t *testing.T) {
	t.Setenv("WEIR_CPU", "avx512")
	t.Setenv(CapabilityVariable, portable)
	if got := Capability(); got != portable {
		t.Errorf("the capability is %s, want %s", got, portable)
	}
}
