package runs

import "testing"

func TestNewlyCapturedMetricsAreNotCompared(t *testing.T) {
	results := pairMetrics("fit.", [2]map[string]float64{{"changed": 1, "later": 1, "lost": 1}, {"changed": 2, "later": 2, "new": 2}}, false)
	exemptNewlyCaptured(results, "fit.", [2]map[string]uint64{{"changed": 5, "later": 5, "lost": 5}, {"changed": 5, "later": 6, "new": 0}})
	for _, r := range results {
		if want := r.name == "fit.later" || r.name == "fit.new"; (r.exemption != "") != want {
			t.Errorf("%s has the exemption %q", r.name, r.exemption)
		}
	}
}
