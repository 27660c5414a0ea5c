package operator_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// errKilled makes runOnWorkers replace a worker.
var errKilled = errors.New("killed")

// runOnWorkers runs an operator as the processes of a step do, and returns the result of the first.
func runOnWorkers(t *testing.T, name string, newStep func() operator.Step, count int) (object, error) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	var others sync.WaitGroup
	defer others.Wait()
	defer stop()
	runID := rand.Text()
	runOnce := func(index int) (object, error) {
		step := newStep()
		settings := map[string]json.RawMessage{}
		if err := json.Unmarshal([]byte(step.Spec.Config), &settings); err != nil {
			return nil, err
		}
		settings["workers"] = fmt.Append(nil, count)
		config, err := json.Marshal(settings)
		if err != nil {
			return nil, err
		}
		step.Spec.Operator, step.Spec.Edition, step.Spec.Config = name, uint32(edition.Newest), string(config)
		step.Spec.TaskId = fmt.Sprintf("%s/%s/1/worker/%d/1", runID, name, index)
		return operator.Run(ctx, operator.Lookup(name), step)
	}
	run := func(index int) (object, error) {
		for {
			if outputs, err := runOnce(index); !errors.Is(err, errKilled) {
				return outputs, err
			}
		}
	}
	for index := 1; index < count; index++ {
		others.Go(func() {
			if outputs, err := run(index); err == nil {
				t.Errorf("%s: worker %d returned %v, but only the first may", name, index, outputs)
			}
		})
	}
	return run(0)
}

// requireSameOnWorkers returns the result of one worker.
func requireSameOnWorkers(t *testing.T, name string, newStep func() operator.Step) (object, error) {
	t.Helper()
	want, wantErr := runOnWorkers(t, name, newStep, 1)
	for _, count := range []int{2, 5} {
		if got, err := runOnWorkers(t, name, newStep, count); !reflect.DeepEqual(got, want) || fmt.Sprint(err) != fmt.Sprint(wantErr) {
			t.Errorf("%s on %d workers: got %v (%v), want %v (%v)", name, count, got, err, want, wantErr)
		}
	}
	return want, wantErr
}

func TestScoresDoNotDependOnWorkers(t *testing.T) {
	for name, adjust := range map[string]func(*workflow.SplitConfig){
		"a test day": func(*workflow.SplitConfig) {},
		"groups":     func(c *workflow.SplitConfig) { c.Group = "C20" },
		"a weighted regression": func(c *workflow.SplitConfig) {
			c.Label, c.Predict, c.Weight, c.Categories, c.Ignore = "C1", "number", "C2", c.Categories[3:], []string{"click", "C0"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newClicks(t, 3500, adjust)
			trained, baseline := c.model(t, deepFM, 0), c.model(t, model.Spec{}, 0)
			for _, test := range []struct {
				operator string
				config   any
			}{
				{"evaluate", workflow.EvaluateConfig{Model: trained, Data: c.test, Importance: new(false)}},
				{"evaluate", workflow.EvaluateConfig{Model: baseline, Data: c.test, Importance: new(false), Slices: []string{"C18"}}},
				{"compare", workflow.CompareConfig{Model: trained, Against: &baseline, Data: c.test, Confidence: 0.95}},
				{"compare", workflow.CompareConfig{Model: trained, Data: c.test, Confidence: 0.95}},
				{"predict", c.predicting(trained)},
			} {
				outputs, err := requireSameOnWorkers(t, test.operator, func() operator.Step { return c.step(t, test.config) })
				if err != nil || outputs["records"] == nil {
					t.Errorf("%s: got %v (%v)", test.operator, outputs, err)
				}
			}
		})
	}
}

func TestImportedScoresDoNotDependOnWorkers(t *testing.T) {
	f := newImportFixture(t)
	settings := object{"model": f.register("scikit-softmax", "kind", "low", "mid", "high"), "data": f.split("kind")["test"]}
	for _, name := range []string{"evaluate", "compare"} {
		settings := maps.Clone(settings)
		if name == "compare" {
			settings["against"], settings["confidence"] = settings["model"], 0.95
		}
		if _, err := requireSameOnWorkers(t, name, func() operator.Step { return newStep(t, f.store, settings) }); err != nil {
			t.Error(err)
		}
	}
}

// Three segments give the records of one, in order, and the first invalid record fails the step.
func TestPredictionsOfSeveralSegments(t *testing.T) {
	budget.FullOnly(t)
	const records = 18_000
	c := newClicks(t, 100, func(*workflow.SplitConfig) {})
	_, good, _ := comparedModels(t, c.store, "class")
	dir, note := t.TempDir(), strings.Repeat("n", 3800)
	write := func(file, invalid int) {
		text := []byte("id,a,b,note\n")
		for i := range records {
			a := fmt.Sprint(i % 40)
			if i == invalid {
				a = "many"
			}
			text = fmt.Appendf(text, "%d,%s,%d,%s\n", file*records+i, a, i%23, note)
		}
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(file, ".csv")), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for file := range 3 {
		write(file, -1)
	}
	config := workflow.PredictConfig{Data: dir, Model: good, To: "p.csv", Columns: []string{"id"}}
	newStep := func() operator.Step { return newStep(t, c.store, config) }
	outputs, err := requireSameOnWorkers(t, "predict", newStep)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(readObject(t, c.store, outputs["table"]))), "\n")[1:]
	for i, line := range lines {
		if !strings.HasPrefix(line, fmt.Sprint(i, ",")) || len(lines) != 3*records {
			t.Fatalf("record %d of %d is %s", i, len(lines), line)
		}
	}
	write(1, 17_000)
	write(2, 5)
	if _, err := requireSameOnWorkers(t, "predict", newStep); !operator.IsPermanent(err) || !strings.Contains(err.Error(), "1.csv:17002") {
		t.Errorf("got %v, want an error in line 17002 of the second file", err)
	}
}

// The segments of a set of a split have its records, under the indexes that they have in the set.
func TestSegmentsCoverADataset(t *testing.T) {
	f, dir := newImportFixture(t), t.TempDir()
	for file := range 7 {
		text := []byte("id,x,y\n")
		for i := range 100 * (file % 4) {
			text = fmt.Appendf(text, "%d,%d,%d\n", 1000*file+i, i%13, i%5/4)
		}
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(file, ".csv")), append(text, fmt.Sprint(file, "999,1,0\n")...), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, settings := range []object{{}, {"holdout_rows": "last"}, {"stratify": true}, {"group": "x"}, {"downsample": object{"0": 0.5}}} {
		maps.Copy(settings, object{"data": dir, "label": "y", "holdout": 0.3, "validation": 0.1})
		for name, output := range f.run("split", settings) {
			data, isDataset := output.(dataloader.Dataset)
			if !isDataset {
				continue
			}
			readIDs := func(source dataloader.Source, ids []string) []string {
				source.Needs = func(record int) bool { return record%3 == 0 }
				if err := source.Read(t.Context(), openFile, []string{"id"}, func(fields []string, _ *dataloader.Place) error {
					ids = append(ids, []string{fields[0], "", ""}[len(ids)%3])
					return nil
				}); err != nil {
					t.Fatal(err)
				}
				return ids
			}
			segments, err := data.Source().Segments(t.Context(), openFile, 500)
			if err != nil || (name == "train" && len(segments) < 3) {
				t.Fatalf("%v, %s: got %d segments (%v)", settings, name, len(segments), err)
			}
			var got []string
			for _, segment := range segments {
				if segment.First != len(got) {
					t.Errorf("%v, %s: a segment starts at %d, want %d", settings, name, segment.First, len(got))
				}
				got = readIDs(data.Source().Only(segment), got)
			}
			if want := readIDs(data.Source(), nil); !slices.Equal(got, want) {
				t.Errorf("%v, %s: got %v, want %v", settings, name, got, want)
			}
		}
	}
}

// Random lookups in a table on disk would otherwise wait for it all the time.
func TestDefaultMemoryGrowsWithTheRowsOnDisk(t *testing.T) {
	budget.FullOnly(t)
	c := newClicks(t, 12_000, func(*workflow.SplitConfig) {})
	trained := c.model(t, model.Spec{Factors: 255}, 66_000)
	for name, config := range map[string]any{"evaluate": workflow.EvaluateConfig{Model: trained, Data: c.test}, "predict": c.predicting(trained)} {
		step := c.step(t, config)
		step.Spec.MemoryGrows, step.Spec.Resources = true, &weirv1.Resources{MemoryBytes: 160 << 20}
		const rowBytes = 12_000 * 39 / 8 * 1024
		if _, err := operator.Lookup(name)(t.Context(), step); operator.NeededMemory(err) < 128<<20+rowBytes {
			t.Errorf("%s: got %v, want a request for memory that includes the rows", name, err)
		}
	}
}
