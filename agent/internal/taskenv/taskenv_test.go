package taskenv

import (
	"slices"
	"strings"
	"testing"
)

func TestThreadCountFollowsCPURequest(t *testing.T) {
	got := variables(WithThreads([]string{"MKL_NUM_THREADS=9"}, 2500), "OMP", "MKL")
	if got != "MKL_NUM_THREADS=9 OMP_NUM_THREADS=3" {
		t.Errorf("environment for 2.5 CPUs = %s", got)
	}
}

// variables returns the variables that have one of the prefixes, sorted and joined as "A=1 B=2".
func variables(environment []string, prefixes ...string) string {
	var found []string
	for _, variable := range environment {
		if slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(variable, prefix) }) {
			found = append(found, variable)
		}
	}
	slices.Sort(found)
	return strings.Join(found, " ")
}
