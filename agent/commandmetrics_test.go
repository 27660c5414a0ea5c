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
