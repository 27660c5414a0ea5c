package plugin

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/cpu"

	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/host/workingcopy"
	"github.com/weir-ml/weir/internal/transport/shm"
	"github.com/weir-ml/weir/python"
)

// Interpreter returns the Python interpreter that runs user programs on this machine.
func Interpreter() string { return cmp.Or(os.Getenv("WEIR_PYTHON"), "python3") }

// Package is a copy of this release's weir Python package. Python can import from its Path until it is closed.
type Package struct {
	path  string
	close func() error
}

// Path returns the entry for PYTHONPATH.
func (p *Package) Path() string { return p.path }

// Close deletes the copy. p may be nil.
func (p *Package) Close() error {
	if p == nil {
		return nil
	}
	return p.close()
}

// PythonPackage copies the package to shared memory, or to a temporary file on a platform without that.
func PythonPackage() (*Package, error) {
	content := python.Archive()
	memory, err := shm.New(len(content))
	if errors.Is(err, shm.ErrUnsupported) {
		return writePackage(content)
	} else if err != nil {
		return nil, fmt.Errorf("allocate memory for the weir Python package: %w", err)
	}
	copy(memory.Bytes(), content)
	return &Package{memory.Path(), memory.Close}, nil
}

func writePackage(archive []byte) (*Package, error) {
	dir, lock, err := NewTempDir("", "weir-package-*")
	if err != nil {
		return nil, fmt.Errorf("write the weir Python package: %w", err)
	}
	// Package explain recognizes Weir's frames in a traceback by the name "python".
	p := &Package{filepath.Join(dir, "python"), func() error { return errors.Join(os.RemoveAll(dir), lock.Close()) }}
	if err := os.WriteFile(p.path, archive, 0o600); err != nil {
		return nil, errors.Join(fmt.Errorf("write the weir Python package: %w", err), p.Close())
	}
	return p, nil
}

// Environment variables through which an agent configures the programs that its workers start.
const (
	// SecretPrefix precedes the name of a variable that holds a secret. Users choose the name, so without the prefix a
	// secret could alter the behavior of the worker, which holds the cluster's credentials.
	SecretPrefix = "WEIR_SECRET_"
	// PackageVariable names a directory with the Python package, for programs that cannot access this process's memory.
	PackageVariable = "WEIR_PACKAGE"
)

// PackagePath returns the path from which programs import the package returned by PythonPackage.
func PackagePath(source *Package) string { return cmp.Or(os.Getenv(PackageVariable), source.Path()) }

// The variables of a node that specify where pretrained models come from. Commands inherit them too.
var (
	HubVariables         = []string{"HF_ENDPOINT", "HF_HUB_OFFLINE", "HF_HUB_DISABLE_XET", "HF_HUB_DOWNLOAD_TIMEOUT", "HF_HUB_ETAG_TIMEOUT"}
	ModelCacheVariables  = []string{"HF_HOME", "HF_HUB_CACHE", "TORCH_HOME"}
	CertificateVariables = []string{"SSL_CERT_FILE", "SSL_CERT_DIR", "REQUESTS_CA_BUNDLE"}
)

// inheritedVars lists the variables that user programs inherit. It excludes the cluster's addresses and all credentials.
var inheritedVars = slices.Concat(HubVariables, ModelCacheVariables, CertificateVariables, []string{
	"PATH", "HOME", "LANG", "TZ", "TMPDIR", "USER", "LD_LIBRARY_PATH", "VIRTUAL_ENV", "CONDA_PREFIX", "XDG_CACHE_HOME",
	"CUDA_VISIBLE_DEVICES", "CUDA_DEVICE_ORDER", "NVIDIA_VISIBLE_DEVICES", "ROCR_VISIBLE_DEVICES", workingcopy.ReportVariable,
})

// ModelEnvironment returns the environment for a program that runs a user's model. If programs run under separate user
// ids, it keeps only allowlisted variables of machine, which excludes secrets such as the blob store's keys. It
// never has the headers with which the serving process authenticates to a trace collector.
func ModelEnvironment(machine []string) []string {
	if uid.FromEnv() == nil {
		return slices.DeleteFunc(slices.Clone(machine), func(variable string) bool {
			return strings.HasPrefix(variable, "OTEL_EXPORTER_OTLP_HEADERS=") || strings.HasPrefix(variable, "OTEL_EXPORTER_OTLP_TRACES_HEADERS=")
		})
	}
	return slices.DeleteFunc(slices.Clone(machine), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		runtimePrefixes := []string{"LC_", "OMP_", "MKL_", "OPENBLAS_", "PYTHON"}
		isRuntimeSetting := slices.ContainsFunc(runtimePrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
		return !isRuntimeSetting && name != "WEIR_THREADS" && !slices.Contains(inheritedVars, name)
	})
}

// HugePages is the variable that makes glibc, from 2.35, ask for transparent huge pages. PyTorch maps each large tensor separately,
// so with small pages, page faults can take a quarter of a step.
const HugePages = "GLIBC_TUNABLES=glibc.malloc.hugetlb=1"

// Environment returns the environment for a training program, derived from hostEnv. It prepends
// packagePath, if not empty, to PYTHONPATH, and pins the instruction set to capability; see Capability.
// PinnedKernels in hostEnv pins further libraries.
func Environment(hostEnv []string, packagePath, capability string) []string {
	var secrets []string
	for _, variable := range hostEnv {
		if secret, found := strings.CutPrefix(variable, SecretPrefix); found {
			name, _, _ := strings.Cut(secret, "=")
			secrets = append(secrets, name)
			hostEnv = slices.DeleteFunc(slices.Clone(hostEnv), func(other string) bool { return strings.HasPrefix(other, name+"=") })
			hostEnv = append(hostEnv, secret)
		}
	}
	environment := []string{
		// Buffered output would be delayed, and lost if the program is killed.
		"PYTHONUNBUFFERED=1", "PYTHONDONTWRITEBYTECODE=1",
		// Make set iteration order the same in all processes.
		"PYTHONHASHSEED=0",
		// The program raises the thread count itself if it needs to.
		"OMP_NUM_THREADS=1", "MKL_NUM_THREADS=1", "OPENBLAS_NUM_THREADS=1", "TOKENIZERS_PARALLELISM=false",
		HugePages,
	}
	environment = append(environment, backendVariables(capability)...)
	if pinsKernels(hostEnv) {
		environment = append(environment, kernelVariables(thisProcessor(), capability, secrets)...)
	}
	for _, variable := range hostEnv {
		name, value, _ := strings.Cut(variable, "=")
		if name == "PYTHONPATH" && value != "" {
			packagePath = strings.TrimPrefix(packagePath+string(os.PathListSeparator)+value, string(os.PathListSeparator))
		}
		if slices.Contains(inheritedVars, name) || slices.Contains(secrets, name) || strings.HasPrefix(name, "LC_") {
			environment = append(environment, variable)
		}
	}
	if packagePath != "" {
		environment = append(environment, "PYTHONPATH="+packagePath)
	}
	return environment
}

// The instruction sets that PyTorch distinguishes.
const (
	avx512   = "avx512"
	avx2     = "avx2"
	portable = "default"
)

// capabilities maps each instruction set to its name in PyTorch's backends: ATen, MKL and oneDNN.
var capabilities = map[string][3]string{
	avx512:   {"avx512", "AVX512", "AVX512_CORE"},
	avx2:     {"avx2", "AVX2", "AVX2"},
	portable: {"default", "COMPATIBLE", "SSE41"},
}

func backendVariables(capability string) []string {
	names := capabilities[capability]
	return []string{"ATEN_CPU_CAPABILITY=" + names[0], "MKL_CBWR=" + names[1], "ONEDNN_MAX_CPU_ISA=" + names[2]}
}

// Capability returns the instruction set for PyTorch on this machine. It defaults to avx2 even if the CPU supports
// more, so that nearly all machines compute bit-identical results. WEIR_CPU overrides that, and a step's setting overrides both.
func Capability() string {
	if chosen := os.Getenv(CapabilityVariable); HasCapability(chosen) {
		return chosen
	}
	switch requested := os.Getenv("WEIR_CPU"); {
	case requested == "avx512" && HasCapability(avx512):
		return avx512
	case requested == "portable" || !HasCapability(avx2):
		return portable
	}
	return avx2
}

// HasCapability reports whether this machine supports an instruction set. A program that uses an unsupported one dies
// from a signal.
func HasCapability(capability string) bool {
	switch capability {
	case avx512:
		return cpu.X86.HasAVX512F
	case avx2:
		return cpu.X86.HasAVX2
	}
	return capability == portable
}
