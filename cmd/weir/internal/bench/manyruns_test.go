package bench

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/model"
)

// manyRuns is the number of runs to complete. Every tenth one outputs the schema of a table with 784 columns.
const manyRuns = 25_000

// TestManyRunsDoNotGrowCoordinatorState runs 25,000 workflows to completion with real coordinators, log, store and
// index, and simulated nodes. It checks that snapshots stay small, and logs the listing latency and coordinator memory.
func TestManyRunsDoNotGrowCoordinatorState(t *testing.T) {
	soak.Only(t)
	dir := t.TempDir()
	program := filepath.Join(dir, "weir")
	if out, err := exec.Command("go", "build", "-o", program, "github.com/weir-ml/weir/cmd/weir").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	cluster := filepath.Join(dir, "cluster")
	p := &controlPlane{contextPath: filepath.Join(dir, "context.json")}
	dev := exec.CommandContext(t.Context(), program, "dev", "--port", "0", "--serve-port", "0", "--dir", cluster)
	dev.Env = append(os.Environ(), "WEIR_CONTEXT="+p.contextPath)
	stop, err := startCluster(dev)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := stop(); err != nil {
			t.Error(err)
		}
	}()
	schema := ""
	p.outputs = func(task *weirv1.TaskSpec) map[string]string {
		if slices.Contains(task.GetCommand(), "wide") {
			return map[string]string{"auc": "0.75", "schema": schema}
		}
		return map[string]string{"auc": "0.5"}
	}
	if err := p.open(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer p.close()
	schema = p.storeSchema(t, 784)

	p.completeRuns(t, 100)
	memory := coordinatorMemory(t, dev.Process.Pid)
	p.completeRuns(t, manyRuns)
	var durations []float64
	for range 9 {
		start := time.Now()
		if found := p.count(t, "metrics.auc > 0.7"); found != manyRuns/10+10 {
			t.Fatalf("%d runs match the filter, want %d", found, manyRuns/10+10)
		}
		durations = append(durations, milliseconds(time.Since(start)))
	}
	busyMemory := coordinatorMemory(t, dev.Process.Pid)
	snapshots, err := filepath.Glob(filepath.Join(cluster, "*", "snapshots", "*", "state.bin"))
	if err != nil || len(snapshots) == 0 {
		t.Fatalf("no coordinator has a snapshot: %v", err)
	}
	largest := int64(0)
	for _, path := range snapshots {
		if info, err := os.Stat(path); err == nil { // it may have been replaced by a newer snapshot
			largest = max(largest, info.Size())
		}
	}
	t.Logf("a filtered list takes %.0f ms; coordinators %d MiB, and %d MiB after 100 runs; their largest snapshot %d kB",
		median(durations), busyMemory>>20, memory>>20, largest>>10)
	if largest > 4<<20 {
		t.Errorf("snapshot has %d bytes, want at most 4 MiB: it grows with finished runs", largest)
	}
}

// completeRuns submits count runs and waits until all have succeeded.
func (p *controlPlane) completeRuns(t *testing.T, count int) {
	t.Helper()
	startCount, start := p.count(t, "state = 'succeeded'"), time.Now()
	narrow := spec(1, quickNodeResources)
	wide := edit.First(narrow, `"true"`, "wide")
	next := make(chan string)
	go func() {
		defer close(next)
		for i := range count {
			next <- map[bool]string{true: wide, false: narrow}[i%10 == 0]
		}
	}()
	if _, err := p.throughput(t.Context(), 1, 32, 0, func(client *control.Client) error {
		for text := range next {
			if err := p.submit(t.Context(), client, text); err != nil {
				return err
			}
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	for ticker := time.NewTicker(time.Second); p.count(t, "state = 'succeeded'") < startCount+count; <-ticker.C {
		if time.Since(start) > time.Hour {
			t.Fatalf("%d of %d runs have ended within an hour", p.count(t, "state = 'succeeded'")-startCount, count)
		}
	}
	t.Logf("%d runs from the first submission to the last end: %.0f s", count, time.Since(start).Seconds())
}

// count returns the number of runs that match a filter.
func (p *controlPlane) count(t *testing.T, filter string) int {
	t.Helper()
	list, err := p.clients[0].Control().ListRuns(t.Context(), &weirv1.ListRunsRequest{Summaries: true, Filter: filter})
	if err != nil {
		t.Fatal(err)
	}
	return int(list.GetTotal())
}

// storeSchema stores the schema of a table with the given number of columns, as an agent does, and returns the
// reference that a step outputs in its place.
func (p *controlPlane) storeSchema(t *testing.T, columns int) string {
	t.Helper()
	var schema model.Schema
	for i := range columns {
		schema.Features = append(schema.Features, model.Feature{Name: fmt.Sprint("pixel", i), Offset: 33.3184, Scale: 0.0127})
	}
	content, err := json.Marshal(schema)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.clients[0].Control().StoreObjects(t.Context(), &weirv1.StoreObjectsRequest{Contents: [][]byte{content}}); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf(`{"$object":"%x","bytes":%d}`, sha256.Sum256(content), len(content))
}

// coordinatorMemory returns the largest RSS, in bytes, among the coordinators that are children of parent.
func coordinatorMemory(t *testing.T, parent int) (limit int) {
	t.Helper()
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", parent))
	if err != nil || len(threads) == 0 {
		t.Skipf("SKIPPED: reading process memory requires Linux's /proc: %v", err)
	}
	var children []string
	for _, path := range threads { // children are listed under the thread that started them
		content, _ := os.ReadFile(path) // empty if the thread has exited
		children = append(children, strings.Fields(string(content))...)
	}
	for _, pid := range children {
		command, _ := os.ReadFile("/proc/" + pid + "/cmdline") // empty if the process has exited
		statm, _ := os.ReadFile("/proc/" + pid + "/statm")
		if fields := strings.Fields(string(statm)); strings.Contains(string(command), "coordinator") && len(fields) > 1 {
			pages, _ := strconv.Atoi(fields[1])
			limit = max(limit, pages*os.Getpagesize())
		}
	}
	return limit
}
