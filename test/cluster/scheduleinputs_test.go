package cluster_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/test/edit"
)

const countSpec = `apiVersion: weir/v1
kind: Workflow
name: nightly
start: [{cron: "0 23 * * *"}]
inputs: {orders: {type: file}}
steps:
  read: {operator: transform, with: {data: "${inputs.orders}"}}
`

// newDevTeam is newAdsTeam with the coordinator of 'weir dev', which also reads files that only its user can read.
func newDevTeam(t *testing.T) *adsTeam {
	c := newRestoreCluster(t, 1)
	c.stop("c1")
	c.launch(c.peers[0], coordinator.Config{Peers: c.peers, Development: true})
	c.leader()
	c.startNode("n1")
	c.awaitSchedulable(c.admin, 1)
	return &adsTeam{c, usualLoop(), c.admin.Control()}
}

// addSchedule schedules a workflow with a parameter such as "logs=/data", as the command line does.
func (a *adsTeam) addSchedule(spec, parameter string, fixed ...string) (*weirv1.Schedule, error) {
	a.t.Helper()
	submission := orFatal(client.PrepareWith(a.t.Context(), "nightly.yaml", client.Overrides{Spec: spec, Parameters: strings.Fields(parameter)}))(a.t)
	orFatal(0, submission.Store(a.t.Context(), a.api, nil))(a.t)
	response, err := a.api.PutSchedule(a.t.Context(), &weirv1.PutScheduleRequest{RequestId: rand.Text(), Run: submission.Request, FixedInputs: fixed})
	return response.GetSchedule(), err
}

// wantRecords waits for a run of countSpec, and checks how many records it has read.
func (a *adsTeam) wantRecords(run *weirv1.Run, want int) *weirv1.Run {
	a.t.Helper()
	run = a.succeed(run)
	if got := run.Steps[0].Outputs["records"]; got != fmt.Sprint(want) {
		a.t.Fatalf("run %d has read %s records, want %d", run.Number, got, want)
	}
	return run
}

// publicDir returns a directory that every user can read.
func publicDir(t *testing.T) string {
	dir := t.TempDir()
	orFatal(0, os.Chmod(filepath.Dir(dir), 0o755))(t)
	orFatal(0, os.Chmod(dir, 0o755))(t)
	return dir
}

// writeOrders writes a table that every user can read, if its directory allows that.
func writeOrders(t *testing.T, path string, records int) string {
	orFatal(0, os.MkdirAll(filepath.Dir(path), 0o755))(t)
	orFatal(0, os.WriteFile(path, []byte("id\n"+strings.Repeat(filepath.Base(path)+"\n", records)), 0o644))(t)
	return path
}

func TestScheduleReadsTheCurrentFile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, orders := newAdsTeam(t), writeOrders(t, filepath.Join(publicDir(t), "orders.csv"), 2)
		s := orFatal(a.addSchedule(countSpec, "orders="+orders))(t)
		if !slices.Equal(s.LiveInputs, []string{"orders"}) || len(s.FixedInputs) > 0 {
			t.Errorf("the live inputs are %q, and the fixed ones %q", s.LiveInputs, s.FixedInputs)
		}
		writeOrders(t, orders, 3)
		first := a.wantRecords(a.trigger(1), 3)
		writeOrders(t, orders, 4)
		a.wantRecords(a.backfill(-2), 4)

		again := orFatal(a.api.SubmitRun(t.Context(), &weirv1.SubmitRunRequest{Like: first.Id, Anew: true}))(t)
		a.wantRecords(again.Run, 3) // The leader has stored the file of the first run.

		orFatal(0, os.Truncate(orders, 0))(t)
		a.fail(a.trigger(2), "orders.csv is empty")
		orFatal(0, os.Remove(orders))(t)
		a.fail(a.trigger(3), "orders.csv: no such file")
		writeOrders(t, orders, 5)
		orFatal(0, os.Chmod(orders, 0o600))(t)
		a.fail(a.trigger(4), "every user of its machine")
	})
}

func TestScheduleReadsAGrowingDirectory(t *testing.T) {
	t.Parallel()
	for name, pattern := range map[string]string{"directory": "", "glob": "/day=*/*.csv"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const parts = 150 // The files of two days are more than a run always stores.
				a, dir := newAdsTeam(t), publicDir(t)
				deliver := func(day int) {
					for part := range parts {
						writeOrders(t, filepath.Join(dir, "day="+dateOf(day), fmt.Sprintf("part-%05d.csv", part)), day)
					}
				}
				deliver(1)
				orFatal(a.addSchedule(countSpec, "orders="+dir+pattern))(t)
				a.wantRecords(a.trigger(1), parts)
				deliver(2)
				run := a.wantRecords(a.trigger(2), 3*parts)
				files := orFatal(cas.New(a.blobs).Files(t.Context(), run))(t)
				if len(files) != 2*parts || !slices.ContainsFunc(files, func(f *weirv1.InputFile) bool { return !f.Stored }) {
					t.Errorf("the run has recorded %d files, want %d, of which some are read in place", len(files), 2*parts)
				}
				for _, file := range files {
					if file.Sha256 != cas.Digest(orFatal(os.ReadFile(file.Path))(t)) {
						t.Fatalf("%s has the wrong digest", file.Path)
					}
				}
				orFatal(0, os.RemoveAll(filepath.Join(dir, "day="+dateOf(1))))(t)
				a.wantRecords(a.trigger(3), 2*parts)
			})
		})
	}
}

func TestScheduleContinuesAModelOnNewPartitions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, data := newDevTeam(t), newLogs(t).deliver(1)
		spec := a.spec("start: [{cron: \"0 23 * * *\"}]\ninputs: {logs: {type: file}}", "${inputs.logs}")
		orFatal(a.addSchedule(spec, "logs="+data.dir))(t)
		for day := 1; day <= 2; day++ {
			data.deliver(day)
			run := a.succeed(a.trigger(day))
			if files := orFatal(cas.New(a.blobs).Files(t.Context(), run))(t); len(files) != 2*day {
				t.Errorf("the run of day %d has %d files", day, len(files))
			}
		}
	})
}

func TestScheduleRefusesAnInputThatItCannotReadAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, shared, onlyOnLeader := newRestoreCluster(t, 1), publicDir(t), publicDir(t)
		c.startNode("n1", func(cfg *agent.Config) { cfg.Directory = onlyOnLeader }) // A node reports that it lacks the files in its own directory.
		c.awaitSchedulable(c.admin, 1)
		orFatal(0, os.Chmod(onlyOnLeader, 0o755))(t)
		a := &adsTeam{c, usualLoop(), c.admin.Control()}
		closed := writeOrders(t, filepath.Join(shared, "closed.csv"), 2)
		orFatal(0, os.Chmod(closed, 0o600))(t)
		for path, want := range map[string]string{
			closed: "every user of its machine",
			writeOrders(t, filepath.Join(onlyOnLeader, "orders.csv"), 2): "no node can read",
		} {
			_, err := a.addSchedule(countSpec, "orders="+path)
			if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "--fixed orders") {
				t.Errorf("%s: got %v, want a refusal with %q and the flag", path, err, want)
			}
		}
		if _, err := a.addSchedule(countSpec, "orders="+closed, "order"); err == nil || !strings.Contains(err.Error(), "fixed input order:") {
			t.Errorf("a misspelled fixed input: %v", err)
		}
		spec := edit.First(countSpec, "inputs: {", "inputs: {first: {type: file}, ")
		first := writeOrders(t, filepath.Join(shared, "days", "1.csv"), 1)
		if _, err := a.addSchedule(spec, "first="+first+" orders="+filepath.Dir(first), "first"); err == nil || !strings.Contains(err.Error(), "shares files") {
			t.Errorf("a fixed file in a live directory: %v", err)
		}
	})
}

func TestFixedInputKeepsItsFiles(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, orders := newAdsTeam(t), writeOrders(t, filepath.Join(t.TempDir(), "orders.csv"), 2)
		s := orFatal(a.addSchedule(countSpec, "orders="+orders, "orders"))(t)
		if !slices.Equal(s.FixedInputs, []string{"orders"}) || len(s.LiveInputs) > 0 {
			t.Errorf("the live inputs are %q, and the fixed ones %q", s.LiveInputs, s.FixedInputs)
		}
		writeOrders(t, orders, 3)
		a.wantRecords(a.trigger(1), 2)
	})
}

// While one schedule cannot record its files, the others start their runs.
func TestScheduleWaitsForANodeToConfirmItsFiles(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, orders := newAdsTeam(t), writeOrders(t, filepath.Join(publicDir(t), "orders.csv"), 2)
		orFatal(a.addSchedule(countSpec, "orders="+orders))(t)
		a.schedule(t.Context(), a.admin, "other", `{cron: "0 23 * * *"}`)
		a.nodes[0].stop()
		<-time.After(time.Minute)
		trigger := func(name string) {
			orFatal(a.api.ChangeSchedule(t.Context(), &weirv1.ChangeScheduleRequest{Name: name, Action: weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER}))(t)
		}
		trigger("nightly")
		if run := a.startedBy(func() { trigger("other") }); run.Schedule != "other" || run.Number != 1 {
			t.Fatalf("run %d is of schedule %s", run.Number, run.Schedule)
		}
		writeOrders(t, orders, 3)
		a.wantRecords(a.startedBy(func() { a.startNode("n2") }), 3)
	})
}
