// Package taskenv queries and extends the environment of a task, a list of "NAME=value" strings. It adds thread counts,
// the Python path and team secrets.
package taskenv

import (
	"os"
	"slices"
	"strconv"
	"strings"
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
