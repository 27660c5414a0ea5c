package plugin

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/cpu"

	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/transport/shm"
	"github.com/weir-ml/weir/python"
)

// Interpreter is the Python that runs people's own programs on this machine.
func Interpreter() string { return cmp.Or(os.Getenv("WEIR_PYTHON"), "python3") }

// PythonPackage returns memory with the Python package weir of this release. Python finds it by shm.Memory.Path, as long as it is open.
func PythonPackage() (*shm.Memory, error) {
	content := python.Archive()
	memory, err := shm.New(len(content))
	if err != nil {
		return nil, fmt.Errorf("allocate memory for the weir Python package: %w", err)
	}
	copy(memory.Bytes(), content)
	return memory, nil
}

// Variables by which an agent tells its workers what the programs beside them get.
const (
	// SecretPrefix precedes the name of a variable with a secret. A user chooses that name, so without the prefix it could
	// change how the worker itself behaves, which has the cluster's credentials.
	SecretPrefix = "WEIR_SECRET_"
	// PackageVariable is a folder with the Python package for programs that cannot look into the memory of this process.
	PackageVariable = "WEIR_PACKAGE"
)

// PackagePath is where programs find the package that PythonPackage has returned.
func PackagePath(source *shm.Memory) string { return cmp.Or(os.Getenv(PackageVariable), source.Path()) }

// inherited are the variables that programs of people get. Addresses, tokens and credentials are not among them.
var inherited = []string{
	"PATH", "HOME", "LANG", "TZ", "TMPDIR", "USER", "LD_LIBRARY_PATH", "VIRTUAL_ENV", "CONDA_PREFIX", "HF_HOME", "TORCH_HOME", "XDG_CACHE_HOME",
	"CUDA_VISIBLE_DEVICES", "NVIDIA_VISIBLE_DEVICES",
}

// OfMachine returns the environment for a program that runs a model of somebody's. Where such programs have users of their own, it lacks what they
// must not know, such as the keys of the store.
func OfMachine(machine []string) []string {
	if uid.Current() == nil {
		return machine
	}
	return slices.DeleteFunc(slices.Clone(machine), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		computes := slices.ContainsFunc([]string{"LC_", "OMP_", "MKL_", "OPENBLAS_", "PYTHON"}, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
		return !computes && name != "WEIR_THREADS" && !slices.Contains(inherited, name)
	})
}

// Environment returns that of a program that trains, taken from the environment of this machine. In Python it finds the package at this path,
// unless that is empty, and computes with these instructions, see Capability.
func Environment(machine []string, packagePath, capability string) []string {
	names := capabilities[capability]
	var secrets []string
	for _, variable := range machine {
		if secret, found := strings.CutPrefix(variable, SecretPrefix); found {
			name, _, _ := strings.Cut(secret, "=")
			secrets = append(secrets, name)
			machine = slices.DeleteFunc(slices.Clone(machine), func(other string) bool { return strings.HasPrefix(other, name+"=") })
			machine = append(machine, secret)
		}
	}
	environment := []string{
		// Else its lines come late, and the last ones never if it is killed.
		"PYTHONUNBUFFERED=1", "PYTHONDONTWRITEBYTECODE=1",
		// Sets have one order in all processes.
		"PYTHONHASHSEED=0",
		// The program itself asks for more threads.
		"OMP_NUM_THREADS=1", "MKL_NUM_THREADS=1", "OPENBLAS_NUM_THREADS=1",
		"ATEN_CPU_CAPABILITY=" + names[0], "MKL_CBWR=" + names[1], "ONEDNN_MAX_CPU_ISA=" + names[2],
	}
	for _, variable := range machine {
		name, value, _ := strings.Cut(variable, "=")
		if name == "PYTHONPATH" && value != "" {
			packagePath = strings.TrimPrefix(packagePath+string(os.PathListSeparator)+value, string(os.PathListSeparator))
		}
		if slices.Contains(inherited, name) || slices.Contains(secrets, name) || strings.HasPrefix(name, "LC_") {
			environment = append(environment, variable)
		}
	}
	if packagePath != "" {
		environment = append(environment, "PYTHONPATH="+packagePath)
	}
	return environment
}

// The sets of instructions that PyTorch distinguishes.
const (
	avx512 = "avx512"
	avx2   = "avx2"
	plain  = "default"
)

// capabilities have for each of them what the libraries below PyTorch call it: ATen, MKL and oneDNN.
var capabilities = map[string][3]string{
	avx512: {"avx512", "AVX512", "AVX512_CORE"},
	avx2:   {"avx2", "AVX2", "AVX2"},
	plain:  {"default", "COMPATIBLE", "SSE41"},
}

// Capability is the set of instructions that PyTorch uses on this machine. Usually that is avx2, also where there is more, so that nearly all
// machines compute the same bits. WEIR_CPU names another one.
func Capability() string {
	switch wanted := os.Getenv("WEIR_CPU"); {
	case wanted == "avx512" && Has(avx512):
		return avx512
	case wanted == "portable" || !Has(avx2):
		return plain
	}
	return avx2
}

// Has reports whether this machine has a set of instructions. A program that uses others ends by a signal.
func Has(capability string) bool {
	switch capability {
	case avx512:
		return cpu.X86.HasAVX512F
	case avx2:
		return cpu.X86.HasAVX2
	}
	return capability == plain
}
