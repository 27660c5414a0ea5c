package agent

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/series"
)

// storedPoints formats the step's points in the store.
func storedPoints(t *testing.T, store blob.Store) string {
	t.Helper()
	series, err := series.Read(t.Context(), store, "R", "fit")
	if err != nil {
		t.Fatal(err)
	}
	var text []string
	all, _ := series.Points(0, 0)
	for _, p := range all {
		text = append(text, fmt.Sprint(p.Step, p.Values))
	}
	return strings.Join(text, " ")
}

func TestCollectorUploadsMetricLines(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "metrics.jsonl")
	add := func(text string) {
		file, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
		if err == nil {
			_, err = file.WriteString(text)
		}
		if err != nil || file.Close() != nil {
			t.Fatal(err)
		}
	}
	var log bytes.Buffer
	c := newCollector(store, "R/fit/1/command/0/1", path, &log)
	upload := func() {
		c.read(false)
		if err := c.write(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	upload() // the file does not exist yet
	add(`{"step": 1, "loss": 3}` + "\n" + `{"step": 2, "lo`)
	upload()
	if got, want := storedPoints(t, store), "1 map[loss:3]"; got != want {
		t.Errorf("got %s, want %s without the incomplete line", got, want)
	}
	add(`ss": 2}` + "\nepoch 1 done\n" + `{"acc": NaN}` + "\n" + `{"step": 4, "loss": 1}` + "\n")
	upload()
	add(`{"step": 4, "acc": 0.5}` + "\n")
	upload()
	add(`{"step": 5, "loss": 0.5}`)
	c.finish(t.Context())
	if got, want := storedPoints(t, store), "1 map[loss:3] 2 map[loss:2] 3 map[acc:NaN] 4 map[acc:0.5 loss:1] 5 map[loss:0.5]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if got := log.String(); !strings.Contains(got, `"epoch 1 done" is not a JSON object`) || strings.Count(got, "\n") != 1 {
		t.Errorf("log = %q", got)
	}

	// The command restarts and resumes from its own checkpoint.
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	c = newCollector(store, "R/fit/1/command/0/2", path, &log)
	add(`{"step": 3, "loss": 1.5}` + "\n")
	c.finish(t.Context())
	if got, want := storedPoints(t, store), "1 map[loss:3] 2 map[loss:2] 3 map[loss:1.5]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestScoresFollowAnnotations(t *testing.T) {
	const curve = `{"step": 1, "loss": 3}` + "\n" + `{"step": 2, "loss": 1}` + "\n" + `{"step": 3, "loss": NaN}` + "\n"
	const saved = `{"about": {"saved": {"loss": 1}}}` + "\n"
	const other = `{"about": {"other_weights": ["loss", "absent"]}}` + "\n"
	for _, test := range []struct {
		name   string
		starts []string
		want   string
	}{
		{"NaN is the last value", []string{curve}, "map[loss:NaN] 1..3 UNSPECIFIED"},
		{"the saved model replaces it", []string{curve + saved}, "map[loss:1] 1..3 SAVED_MODEL"},
		{"a later evaluation replaces that", []string{curve + saved + `{"step": 3, "loss": 2}`}, "map[loss:2] 1..3 UNSPECIFIED"},
		{"other weights keep the last value", []string{curve + other}, "map[loss:NaN] 1..3 OTHER_WEIGHTS"},
		{"the files overrule a restored model", []string{curve + saved + other}, "map[loss:1] 1..3 OTHER_WEIGHTS"},
		{"a restart keeps the extremes", []string{curve, `{"step": 4, "loss": 2}`}, "map[loss:2] 1..3 UNSPECIFIED"},
		{"a restart describes an earlier start", []string{curve, `{"step": 4}` + "\n" + saved}, "map[loss:1] 1..3 SAVED_MODEL"},
	} {
		t.Run(test.name, func(t *testing.T) {
			store, err := blob.Open(t.Context(), "mem://")
			if err != nil {
				t.Fatal(err)
			}
			path := filepath.Join(t.TempDir(), "metrics.jsonl")
			var result scores
			for i, lines := range test.starts {
				if err := os.WriteFile(path, []byte(lines), 0o600); err != nil {
					t.Fatal(err)
				}
				c := newCollector(store, fmt.Sprintf("R/fit/1/command/0/%d", i+1), path, t.Output())
				c.resumes, c.afterStep = i > 0, uint64(3*i)
				result = c.finish(t.Context())
			}
			summary := result.summaries["loss"]
			origin := strings.TrimPrefix(summary.GetOrigin().String(), "METRIC_ORIGIN_")
			if got := fmt.Sprintf("%v %v..%v %s", result.values, summary.GetLowest(), summary.GetHighest(), origin); got != test.want {
				t.Errorf("got %s, want %s", got, test.want)
			}
		})
	}
}
