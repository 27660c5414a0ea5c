package e2e

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/state/snapshot"
)

// falseAlarms reports the alarms in the logs that match a pattern. Warnings and full disks do not count.
func falseAlarms(pattern string) error {
	alarm := regexp.MustCompile(`ERROR.*(the state has diverged|alarm raised.*kind=(divergence|behind_archive|timelines|clock)).*`)
	logs, err := filepath.Glob(pattern)
	for _, log := range logs {
		content, readErr := os.ReadFile(log)
		err = errors.Join(err, readErr)
		if line := alarm.Find(content); line != nil {
			err = errors.Join(err, fmt.Errorf("false alarm in %s: %s", log, line))
		}
	}
	return err
}

// editSnapshot changes the state in the newest snapshot of a stopped coordinator, and gives it a valid checksum.
func editSnapshot(t *testing.T, directory string, edit func(*weirv1.ClusterState)) {
	t.Helper()
	check := func(err error) {
		if err != nil {
			t.Fatalf("edit the snapshot in %s: %v", directory, err)
		}
	}
	store, err := raft.NewFileSnapshotStore(directory, 1, io.Discard)
	check(err)
	listed, err := store.List()
	if len(listed) == 0 {
		err = errors.Join(err, errors.New("there is none"))
	}
	check(err)
	meta, content, err := store.Open(listed[0].ID)
	check(err)
	state, err := snapshot.Read(content)
	check(errors.Join(err, content.Close()))
	edit(state)
	encoded, err := proto.Marshal(state)
	check(err)
	_, transport := raft.NewInmemTransport("")
	sink, err := store.Create(meta.Version, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, transport)
	check(err)
	_, err = sink.Write(encoded)
	check(errors.Join(err, sink.Close()))
}

// addRunsAndDeployments adds count copies of a run, and as many deployments with a model each.
func addRunsAndDeployments(state *weirv1.ClusterState, template *weirv1.Run, count int) {
	for i := range count {
		run := proto.CloneOf(template)
		run.Id, run.Number = fmt.Sprintf("%026d", i), uint64(i+1)
		for _, task := range run.Steps[0].Tasks {
			task.Id = strings.ReplaceAll(task.Id, template.Id, run.Id)
		}
		name, digest := fmt.Sprintf("model-%06d", i), fmt.Sprintf("%064x", i)
		prefix := "models/" + name + "/" + digest
		state.Runs = append(state.Runs, run)
		state.Models = append(state.Models, &weirv1.ModelVersion{Model: name, Version: 1, Digest: digest, Prefix: prefix, RunId: run.Id})
		state.Deployments = append(state.Deployments,
			&weirv1.Deployment{Name: name, Model: name, Version: 1, Digest: digest, Prefix: prefix, Replicas: 1, Pool: "default"})
	}
	state.LastRunNumber = uint64(count)
}

// TestComparisonOfLargeStates plants a difference in one of 100,000 deployments. It then measures writes for one interval
// between comparisons, once with the seconds of the next comparison and once without them.
func TestComparisonOfLargeStates(t *testing.T) {
	soak.Only(t)
	const count, interval, margin = 100_000, 5 * time.Minute, 15 * time.Second
	template, err := submitNoop(t.Context(), startControlPlane(t, "local", []string{t.TempDir()}).client)
	if err != nil {
		t.Fatal(err)
	}
	p := startControlPlane(t, "local", threeTempDirs(t))
	for id := range p.dirs {
		p.kill(id)
	}
	for id, dir := range p.dirs {
		editSnapshot(t, filepath.Join(dir, id), func(state *weirv1.ClusterState) {
			addRunsAndDeployments(state, template, count)
			if id == "c3" {
				state.Deployments[count/2].Replicas++
			}
		})
	}
	p.logPrefix = "diverged-" // Its alarms are not false.
	started := time.Now()
	for id := range p.dirs {
		p.start(id)
	}
	awaitSuccess(t, func() error {
		for _, member := range p.cluster().Coordinators {
			if member.Id == "c3" && !member.Leader && strings.Contains(member.Problem, "differs from that of the majority") {
				return nil
			}
		}
		return errors.New("the difference was not found")
	})
	t.Logf("the difference was found %v after the start", time.Since(started).Round(time.Second))

	const perSecond = 20
	perMargin := int(margin.Seconds()) * perSecond
	latencies := p.timeWrites(interval+margin, perSecond)[perMargin:] // The leader is busy after its start.
	with, without := slices.Sorted(slices.Values(latencies)), slices.Sorted(slices.Values(latencies[:len(latencies)-2*perMargin]))
	t.Logf("p99 of writes: %v with the comparison, %v without; the slowest took %v and %v",
		with[len(with)*99/100], without[len(without)*99/100], slices.Max(with), slices.Max(without))
}

// timeWrites submits runs at a fixed rate, however long each takes, and returns their latencies in order.
func (p *controlPlane) timeWrites(duration time.Duration, perSecond int) []time.Duration {
	latencies := make([]time.Duration, int(duration.Seconds())*perSecond)
	ticks := time.Tick(time.Second / time.Duration(perSecond))
	var writes sync.WaitGroup
	for i := range latencies {
		due := <-ticks
		writes.Go(func() {
			if _, err := submitNoop(p.t.Context(), p.client); err != nil {
				p.t.Error(err)
			}
			latencies[i] = time.Since(due)
		})
	}
	writes.Wait()
	return latencies
}
