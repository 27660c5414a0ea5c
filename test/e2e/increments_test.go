package e2e

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/soak"
)

// The rows are wide, so that few records make a large table.
const daysWorkflow = `apiVersion: weir/v1
kind: Workflow
name: days
inputs:
  day: {type: file}
steps:
  split:
    operator: split
    with: {data: "${inputs.day}", holdout: 0.01, label: click, categories: [user]}
  train:
    operator: train
    with:
      data: ${steps.split.train}
      from: days@latest or none
      model: {factors: 255}
      optimizer: {name: adagrad, learning_rate: 0.1}
      table: {optimizer: {name: rowwise_adagrad, learning_rate: 0.1}}
      epochs: 1
      batch: 256
      replicas: 2
      partitions: 2
      checkpoint_every: 2
  export: {operator: export, with: {model: "${steps.train.model}", name: days}}
`

const (
	numUsers       = 70_000
	briefRetention = "WEIR_COORDINATOR_KEEP_FILES=1s"
)

// days is a chain of warm starts, each of which is also trained without faults and exported whole.
type days struct {
	*cluster
	root     string
	random   *rand.Rand
	settings []string
	// kept has the versions that have not been removed, by number.
	kept map[int]dayVersion
	last int
}

type dayVersion struct {
	run         string
	files       map[string][sha256.Size]byte
	predictions string
}

func newDays(t *testing.T, seed uint64, settings ...string) *days {
	d := &days{cluster: newCluster(t, briefRetention), root: t.TempDir(), random: rand.New(rand.NewPCG(seed, 1)), kept: make(map[int]dayVersion)}
	for _, setting := range settings {
		d.settings = append(d.settings, "--set", "train."+setting)
	}
	probe := "price,user\n"
	for user := 0; user < numUsers+2000; user += 97 {
		probe += fmt.Sprintf("1,user-%d\n", user)
	}
	saveFiles(t, d.root, map[string]string{"workflow.yaml": daysWorkflow, "probe.csv": probe})
	return d
}

// day describes the data and the disturbances of a day.
type day struct {
	records int
	// settings also apply to the undisturbed job, and faults do not. Both are arguments of "weir submit".
	settings, faults []string
	// disturb is called when the job has its second checkpoint. It may be nil.
	disturb func(t *testing.T, run *runRecord)
}

// train adds a day, and returns the bytes of tables and models that it has stored.
func (d *days) train(t *testing.T, today day) (stored int64) {
	t.Helper()
	d.last++
	var text strings.Builder
	text.WriteString("click,price,user\n")
	for user := range today.records {
		if d.last > 1 {
			user = d.random.IntN(numUsers + 2000)
		}
		fmt.Fprintf(&text, "%d,%d,user-%d\n", d.random.IntN(2), d.random.IntN(100), user)
	}
	saveFiles(t, d.root, map[string]string{"day.csv": text.String()})
	spec := filepath.Join(d.root, "workflow.yaml")
	arguments := slices.Concat([]string{"-p", "day=" + filepath.Join(d.root, "day.csv")}, d.settings, today.settings)
	if d.last == 1 {
		arguments = append(arguments, "--set", "train.checkpoint_every=100")
	}
	wholeRun := d.mustSucceed(t, spec, slices.Concat(arguments, []string{"--set", "export.name=whole"})...)
	whole := fmt.Sprint("whole@", d.last)
	want := d.describe(t, whole)
	d.outputOrFail(t, "model", "rm", whole)
	d.removeRun(t, fmt.Sprint(wholeRun.Number))

	before := d.storedFiles(t)
	run := d.startRun(t, spec, slices.Concat(arguments, today.faults)...)
	if today.disturb != nil {
		d.awaitVersion(t, run.Number, 4)
		today.disturb(t, run)
	}
	d.awaitEnd(t, run)
	want.run = fmt.Sprint(run.Number)
	d.kept[d.last] = want
	d.check(t, d.last)
	for path, size := range d.storedFiles(t) {
		stored += size - before[path]
	}
	return stored
}

// resize changes the numbers of workers and servers, which moves partitions.
func (d *days) resize(t *testing.T, run *runRecord) {
	t.Helper()
	d.outputOrFail(t, "run", "scale", run.ID, "--workers", "2", "--servers", "2")
}

// damage interrupts a run, and damages the chunks that it has written since a random moment.
func (d *days) damage(t *testing.T, run *runRecord) {
	t.Helper()
	const damagedSize = 7
	d.outputOrFail(t, "run", "cancel", run.ID)
	d.weir(t, "run", "watch", run.ID) // It fails, because the run is cancelled.
	written := make(map[string]time.Time)
	for path := range d.storedFiles(t) {
		if info, err := os.Stat(path); err == nil && strings.Contains(path, run.ID) {
			written[path] = info.ModTime()
		}
	}
	if len(written) == 0 {
		t.Fatalf("run %d has written no chunk", run.Number)
	}
	since := slices.SortedFunc(maps.Values(written), time.Time.Compare)[d.random.IntN(len(written))]
	for path, at := range written {
		if !at.Before(since) {
			if err := os.Truncate(path, damagedSize); err != nil && !errors.Is(err, fs.ErrNotExist) {
				t.Fatal(err)
			}
		}
	}
	d.outputOrFail(t, "run", "retry", run.ID)
	d.awaitEnd(t, run)
	// The next sweep would delete these. If anything still needs one, "weir store check" reports it.
	for path, size := range d.storedFiles(t) {
		if size == damagedSize && strings.Contains(path, run.ID) {
			if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				t.Fatal(err)
			}
		}
	}
	d.outputOrFail(t, "store", "check")
}

// storedFiles returns the sizes of the files of tables and of the model.
func (d *days) storedFiles(t *testing.T) map[string]int64 {
	sizes := make(map[string]int64)
	for _, dir := range []string{"tables", "models/days"} {
		err := filepath.WalkDir(filepath.Join(d.directory, "data/storage", dir), func(path string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() {
				return nil // A sweep may delete files at any time.
			}
			if info, err := entry.Info(); err == nil {
				sizes[path] = info.Size()
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return sizes
}

var provenance = regexp.MustCompile(`"(name|checkpoint)": "(days|whole|checkpoints/[^"]*)"`)

// describe returns the pulled files and some predictions of a version.
func (d *days) describe(t *testing.T, version string) dayVersion {
	t.Helper()
	dir := filepath.Join(d.root, "pulled")
	defer os.RemoveAll(dir)
	d.outputOrFail(t, "model", "pull", version, dir)
	v := dayVersion{files: make(map[string][sha256.Size]byte)}
	v.predictions = d.outputOrFail(t, "predict", version, "--file", filepath.Join(d.root, "probe.csv"))
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		content, readErr := os.ReadFile(filepath.Join(dir, entry.Name()))
		if bytes.HasPrefix(content, []byte("{\n")) {
			content = provenance.ReplaceAll(content, nil)
		}
		v.files[entry.Name()], err = sha256.Sum256(content), errors.Join(err, readErr)
	}
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// check compares a version with the one that was exported whole.
func (d *days) check(t *testing.T, version int) {
	t.Helper()
	got, want := d.describe(t, fmt.Sprint("days@", version)), d.kept[version]
	if !maps.Equal(got.files, want.files) {
		t.Fatalf("version %d has other files than the whole export of an undisturbed job", version)
	}
	if got.predictions != want.predictions {
		t.Fatalf("version %d predicts\n%.200s\nbut its whole export\n%.200s", version, got.predictions, want.predictions)
	}
}

// checkFork continues the last day from one of its checkpoints, on other processes.
func (d *days) checkFork(t *testing.T) {
	t.Helper()
	parent := d.kept[d.last].run
	d.outputOrFail(t, "run", "fork", parent, "--at", "4", "--set", "train.workers=2", "--watch")
	var runs [2]runRecord
	for i, run := range []string{parent, "last"} {
		if err := json.Unmarshal([]byte(d.outputOrFail(t, "run", "show", run, "-o", "json")), &runs[i]); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := runs[1].step(t, "train").Outputs["digest"], runs[0].step(t, "train").Outputs["digest"]; !bytes.Equal(got, want) {
		t.Fatalf("the fork of run %s has the digest %s, want %s", parent, got, want)
	}
	d.removeRun(t, fmt.Sprint(runs[1].Number))
}

// removeRun deletes the checkpoints first, because those of a removed run stay for a minute.
func (d *days) removeRun(t *testing.T, run string) {
	t.Helper()
	d.outputOrFail(t, "checkpoint", "rm", run)
	d.outputOrFail(t, "run", "rm", run)
}

// remove deletes a version, its checkpoints and its run, and collects the garbage.
func (d *days) remove(t *testing.T, version int) {
	t.Helper()
	d.outputOrFail(t, "model", "rm", fmt.Sprint("days@", version))
	d.removeRun(t, d.kept[version].run)
	delete(d.kept, version)
	d.collectGarbage(t)
	d.outputOrFail(t, "store", "check")
}

// collectGarbage prunes the store as if days had passed.
func (d *days) collectGarbage(t *testing.T) {
	t.Helper()
	past := time.Now().AddDate(0, 0, -4)
	for path := range d.storedFiles(t) {
		if err := os.Chtimes(path, past, past); err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.Fatal(err)
		}
	}
	d.outputOrFail(t, "store", "prune")
}

// removeAll checks and removes the remaining versions. Their space must return.
func (d *days) removeAll(t *testing.T) {
	t.Helper()
	for _, version := range slices.Sorted(maps.Keys(d.kept)) {
		d.check(t, version)
		d.remove(t, version)
	}
	if left := d.storedFiles(t); len(left) > 0 {
		t.Errorf("files remain:\n%s", strings.Join(slices.Sorted(maps.Keys(left)), "\n"))
	}
}

// H5, H9: a day stores what it changes, and outlives the days before it.
func TestADayStoresItsChanges(t *testing.T) {
	t.Parallel()
	d := newDays(t, 1)
	first := d.train(t, day{records: numUsers})
	for _, faults := range [][]string{
		// A second server would hold the partition until the replacement joins, and a partition that moves is stored whole.
		{"--fault", "train/ps/0@chunk-written:2", "--set", "train.servers=1"},
		{"--fault", "train/worker/0@3"},
	} {
		if stored := d.train(t, day{records: 2000, faults: faults}); stored > first/10 {
			t.Errorf("day %d has stored %d bytes, and the first day %d", d.last, stored, first)
		}
		d.remove(t, d.last-1)
	}
	d.removeAll(t)
}

// The advice for a damaged chunk must get a chain of warm starts going again. With a second team, tasks see only part of the store.
func TestAChainOutlivesADamagedChunk(t *testing.T) {
	t.Parallel()
	d := newDays(t, 1, "checkpoint_every=100")
	d.addTeam(t, "other", "others")
	d.train(t, day{records: numUsers})
	spec, input := filepath.Join(d.root, "workflow.yaml"), "day="+filepath.Join(d.root, "day.csv")
	retrain := func() string {
		return d.mustSucceed(t, spec, "-p", input, "--set", "train.from=absent@latest or none", "--set", "train.checkpoint_every=100").ID
	}
	warmStart := "submit --watch --fresh " + spec + " -p " + input + " --set train.again=true --set train.stop_after=2 --set export.name=next"

	// An equal model shares the files of the first one, and must not take over its checkpoint.
	second := retrain()
	d.outputOrFail(t, "model", "rm", "days@2")
	d.removeRun(t, second)
	d.mustExit(t, true, warmStart)

	var first runRecord
	d.decode(t, &first, "run", "show", d.kept[1].run)
	for path := range d.storedFiles(t) {
		if strings.Contains(path, first.ID) {
			if err := os.Truncate(path, 7); err != nil && !errors.Is(err, fs.ErrNotExist) {
				t.Fatal(err)
			}
		}
	}
	d.mustExit(t, false, warmStart, "weir checkpoint rm "+first.ID+" --keep-models")
	d.mustExit(t, false, "checkpoint rm "+first.ID, "add --keep-models")
	d.mustExit(t, true, "checkpoint rm --keep-models "+first.ID)
	d.check(t, 1)
	d.mustExit(t, false, warmStart, "optimizer state has been deleted")
	d.mustExit(t, true, warmStart+" --set train.optimizer_state=false")

	retrain() // Now it must.
	d.mustExit(t, true, warmStart)
}

// TestGeneratedDays varies the table's settings, the size of the days, their faults, and the order of the removals.
func TestGeneratedDays(t *testing.T) {
	soak.Only(t)
	for _, settings := range [][]string{
		{"table.expire_after=160", "checkpoint_keep=1"},
		{"table.precision=bf16", "partitions=3", "servers=3", "copies=2"},
		{"table.disk=true", "table.memory=16MiB", "servers=2"},
		{"servers=2", "copies=1", "verify_versions=true"},
	} {
		t.Run(strings.Join(settings, ","), func(t *testing.T) {
			seed := rand.Uint64()
			t.Logf("seed %d", seed)
			d := newDays(t, seed, settings...)
			d.train(t, day{records: numUsers})
			points := []string{"checkpoint-frozen", "chunk-written", "part-written", "part-reported", "checkpoint-learned", "held"}
			// These days have many small steps, so that they are still training when they are disturbed.
			long := []string{"--set", "train.batch=32"}
			week := []day{
				{records: 6000, settings: long, faults: []string{"--set", "train.servers=1", "--set", "train.copies=1"}, disturb: d.resize},
				{records: 6000, settings: long, disturb: d.damage},
			}
			for range 5 {
				fault := fmt.Sprintf("train/ps/0@%s:%d", points[d.random.IntN(len(points))], 2+2*d.random.IntN(2))
				week = append(week, day{
					records: []int{3000, 3000, 6000, 40_000}[d.random.IntN(4)],
					faults:  []string{"--fault", fault, "--set", fmt.Sprint("train.workers=", 1+d.random.IntN(2))},
				})
			}
			d.random.Shuffle(len(week), func(i, j int) { week[i], week[j] = week[j], week[i] })
			for _, today := range week {
				d.train(t, today)
				d.checkFork(t)
				if versions := slices.Sorted(maps.Keys(d.kept)); len(versions) > 1+d.random.IntN(3) {
					d.remove(t, versions[d.random.IntN(len(versions))]) // If that is the latest, the next day starts from an earlier one.
				}
			}
			d.removeAll(t)
		})
	}
}
