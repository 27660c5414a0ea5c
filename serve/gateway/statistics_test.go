package gateway

import "testing"

// Fractions are averaged by records and drift takes the maximum. Neither is summed like a count.
func TestSharesAndDriftAreNotAddedUp(t *testing.T) {
	const busy = `{"model_stats":[{"name":"flats","version":"1","inference_count":30,"weir":{"missing_values":{"area":0.1,"rooms":0.5},` +
		`"drifted_inputs":[{"input":"area","psi":0.3},{"input":"rooms","psi":0.2}],"prediction_drift":0.15}}]}`
	const quiet = `{"model_stats":[{"name":"flats","version":"1","inference_count":10,"weir":{"missing_values":{"area":0.1},` +
		`"drifted_inputs":[{"input":"rooms","psi":0.4}],"prediction_drift":0.25}}]}`
	const want = `{"model_stats":[{"inference_count":40,"name":"flats","version":"1","weir":{` +
		`"drifted_inputs":[{"input":"rooms","psi":0.4},{"input":"area","psi":0.3}],"missing_values":{"area":0.1,"rooms":0.375},"prediction_drift":0.25}}]}`
	got, err := sumJSON([][]byte{[]byte(busy), []byte(quiet)})
	if err != nil || string(got) != want {
		t.Errorf("%v\ngot  %s\nwant %s", err, got, want)
	}
}

func TestMeansAreWeightedByCount(t *testing.T) {
	process := func(value string) []byte {
		return []byte(`{"model_stats":[{"name":"flats","version":"1","weir":{"metrics":{"mean":` + value + `}}}]}`)
	}
	const none = `{"count":0,"sum":0,"mean":null}`
	for _, c := range [][3]string{
		{`{"count":3,"sum":3,"mean":1}`, `{"count":1,"sum":0,"mean":0}`, `{"count":4,"mean":0.75,"sum":3}`},
		{none, `{"count":2,"sum":-1,"mean":-0.5}`, `{"count":2,"mean":-0.5,"sum":-1}`},
		{none, none, `{"count":0,"mean":null,"sum":0}`},
	} {
		got, err := sumJSON([][]byte{process(c[0]), process(c[1])})
		if want := `{"model_stats":[{"name":"flats","version":"1","weir":{"metrics":{"mean":` + c[2] + `}}}]}`; err != nil || string(got) != want {
			t.Errorf("got %s (%v), want %s", got, err, want)
		}
	}
}

func TestDriftWindowMatchesReportedCount(t *testing.T) {
	const busy = `{"model_stats":[{"name":"flats","version":"1","weir":{"drift_records":900,"drift_since":"2027-01-05T09:00:00Z"}}]}`
	const drifted = `{"model_stats":[{"name":"flats","version":"1","weir":{"drift_since":"2027-01-05T09:30:00Z"}}]}`
	for _, responses := range [][][]byte{{[]byte(busy), []byte(drifted)}, {[]byte(drifted), []byte(busy)}} {
		if got, err := sumJSON(responses); err != nil || string(got) != busy {
			t.Errorf("got %s (%v), want %s", got, err, busy)
		}
	}
}
