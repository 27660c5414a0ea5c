// Package taskenv queries and extends the environment of a task, a list of "NAME=value" strings. It adds thread counts,
// the Python path and team secrets.
package taskenv

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/agent/internal/process"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/internal/security/redact"
)

// Has reports whether environment sets the named variable.
func Has(environment []string, name string) bool {
	return slices.ContainsFunc(environment, func(variable string) bool { return strings.HasPrefix(variable, name+"=") })
}

// Lookup returns the value of a variable in environment, or "". The last definition wins.
func Lookup(environment []string, name string) string {
	for _, variable := range slices.Backward(environment) {
		if value, ok := strings.CutPrefix(variable, name+"="); ok {
			return value
		}
	}
	return ""
}

// ThreadVariables set the thread pool sizes of the common numerical libraries.
var ThreadVariables = []string{"OMP_NUM_THREADS", "MKL_NUM_THREADS", "OPENBLAS_NUM_THREADS", "NUMEXPR_NUM_THREADS", "VECLIB_MAXIMUM_THREADS"}

// WithThreads sets each unset variable of ThreadVariables to the task's CPU request, rounded up. By default, every
// library would start one thread per CPU of the machine.
func WithThreads(environment []string, cpuMillis uint32) []string {
	if cpuMillis == 0 {
		return environment
	}
	threads := strconv.Itoa(int(cpuMillis+999) / 1000)
	for _, name := range ThreadVariables {
		if !Has(environment, name) {
			environment = append(environment, name+"="+threads)
		}
	}
	return environment
}

// PythonPath is the variable with Python's module search path.
const PythonPath = "PYTHONPATH"

// WithPythonPath appends dir to PYTHONPATH, after any directories that the command sets.
func WithPythonPath(environment []string, dir string) []string {
	i := slices.IndexFunc(environment, func(variable string) bool { return strings.HasPrefix(variable, PythonPath+"=") })
	if i < 0 {
		return append(environment, PythonPath+"="+dir)
	}
	if environment[i] != PythonPath+"=" {
		dir = environment[i][len(PythonPath)+1:] + string(os.PathListSeparator) + dir
	}
	environment[i] = PythonPath + "=" + dir
	return environment
}

// WithFirstPythonPath puts dir before all other directories of PYTHONPATH.
func WithFirstPythonPath(environment []string, dir string) []string {
	if rest := Lookup(environment, PythonPath); rest != "" {
		dir += string(os.PathListSeparator) + rest
	}
	others := slices.DeleteFunc(environment, func(variable string) bool { return strings.HasPrefix(variable, PythonPath+"=") })
	return append(others, PythonPath+"="+dir)
}

// Secrets are the team secrets that a task's user code receives in its environment. The Redactor removes their values
// from the task's output.
type Secrets struct {
	*redact.Redactor
	variables []string // "NAME=value"
}

// SecretsOf returns a task's secrets. The error lists those that the leader could not resolve.
func SecretsOf(spec *weirv1.TaskSpec) (s Secrets, err error) {
	var values [][]byte
	for _, secret := range spec.GetSecrets() {
		if secret.GetProblem() != "" {
			err = errors.Join(err, errors.New(secret.GetProblem()))
			continue
		}
		values = append(values, secret.GetValue())
		s.variables = append(s.variables, secret.GetVariable()+"="+string(secret.GetValue()))
	}
	s.Redactor = redact.New(values...)
	return s, err
}

// With returns a copy of s that redacts the given values in addition to the secrets of spec.
func (s Secrets) With(spec *weirv1.TaskSpec, values [][]byte) Secrets {
	for _, secret := range spec.GetSecrets() {
		values = append(values, secret.GetValue())
	}
	s.Redactor = redact.New(values...)
	return s
}

// AddTo adds the secrets to a task's environment. For Weir's own processes the names are prefixed, so that a secret is
// passed on to child programs but cannot reconfigure the Weir process itself.
func (s Secrets) AddTo(launch *process.Launch) {
	for _, variable := range s.variables {
		if launch.Spec.GetRole() != weirv1.Role_ROLE_COMMAND {
			variable = plugin.SecretPrefix + variable
		}
		launch.Environment = append(launch.Environment, variable)
	}
}
