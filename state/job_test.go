package state_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm"
	"github.com/weir-ml/weir/slurm/batch"
	"github.com/weir-ml/weir/state/batchjob"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"
)

// testingT is what testing.T and rapid.T have in common.
type testingT interface {
	Helper()
	Fatalf(format string, args ...any)
}

// slurmCluster is a cluster of two nodes with four CPUs each, driven by Slurm commands.
type slurmCluster struct {
	*log
	t testingT
}

func newSlurmCluster(t testingT) slurmCluster {
	c := slurmCluster{newLog(), t}
	c.join("n1")
	c.join("n2")
	return c
}

// join adds a node that can run jobs.
func (c slurmCluster) join(name string) {
	entry := nodeJoined(name)
	entry.GetNodeJoined().Labels = map[string]string{slurm.JobsLabel: "yes"}
	c.commit(entry)
}

func (c slurmCluster) commit(entry *weirv1.Entry) {
	c.t.Helper()
	if err := c.apply(entry).Err; err != nil {
		c.t.Fatalf("%v: %v", entry, err)
	}
}

// job returns the entry that sbatch would propose with the given options.
func (c slurmCluster) job(options string) *weirv1.Entry {
	c.t.Helper()
	check := func(err error) {
		if err != nil {
			c.t.Fatalf("sbatch %s: %v", options, err)
		}
	}
	line, err := batch.SbatchOptions.Parse(strings.Fields("-J j --mem=100 " + options))
	check(err)
	request, err := batch.Read(c.now, line.Settings)
	check(err)
	request.Spec.Kind = weirv1.JobKind_JOB_KIND_BATCH
	shape, err := batch.Fit(request.Spec, nil)
	check(err)
	job := &weirv1.JobControl{Kind: request.Spec.Kind, Held: request.Terms.Held, Begin: request.Terms.Begin, KillOnInvalidDependency: request.Terms.KillOnInvalidDependency}
	job.Dependencies, job.AnyDependency, err = batch.ParseDependency(request.Terms.Dependency)
	check(err)
	if request.Has("array") {
		job.Array, err = batch.ParseArray(request.Value("array"))
		check(err)
	}
	return &weirv1.Entry{Command: &weirv1.Entry_Submit{Submit: &weirv1.Run{
		Id: fmt.Sprint("J", c.index), Workflow: request.Spec.Name, State: weirv1.RunState_RUN_STATE_PENDING, Job: job,
		Steps: []*weirv1.Step{workflow.JobStep(request.Spec, shape, nil)},
	}}}
}

func (c slurmCluster) sbatch(options ...string) {
	c.t.Helper()
	for _, option := range options {
		c.commit(c.job(option))
	}
	c.start()
}

// start places and starts every gang that fits.
func (c slurmCluster) start() {
	c.t.Helper()
	for {
		gangs, _ := c.Waiting(c.now.Add(time.Second))
		plan := schedule.PlaceOnFree(c.SchedulableNodes(), gangs).Placements
		if len(plan) == 0 {
			return
		}
		c.commit(placements(plan...))
		for _, p := range plan {
			c.commit(taskStatus(p.TaskId, running, nil, nil))
		}
	}
}

// lookup returns the run of a job such as "3" or "3_1", or nil.
func (c slurmCluster) lookup(name string) *weirv1.Run {
	id, _ := slurm.ParseJobID(name) // The tests use valid ids.
	run := c.RunByNumber(id.Number)
	if len(id.Indices) == 0 {
		return run
	}
	return c.RunByID(batchjob.ArrayTaskID(run.Id, id.Indices[0]))
}

// exit makes all processes of a job exit with the given code.
func (c slurmCluster) exit(name string, code int32) {
	c.t.Helper()
	for _, task := range proto.CloneOf(c.lookup(name)).Steps[0].Tasks {
		c.commit(taskStatus(task.Id, map[bool]weirv1.TaskState{true: ended, false: lost}[code == 0], &weirv1.Exit{Code: code}, nil))
	}
	c.start()
}

func (c slurmCluster) jobChange(name string, change *weirv1.JobChange) *weirv1.Entry {
	id, _ := slurm.ParseJobID(name) // The tests use valid ids.
	entry := &weirv1.JobsChange{Targets: []*weirv1.JobTarget{{RunId: c.RunByNumber(id.Number).Id, Indices: id.Indices}}, Change: change}
	entry.Dependencies, entry.AnyDependency, _ = batch.ParseDependency(change.GetDependency()) // The tests use valid dependencies.
	return &weirv1.Entry{Command: &weirv1.Entry_ChangeJobs{ChangeJobs: entry}}
}

func (c slurmCluster) scontrol(verb weirv1.JobChange_Verb, name string) {
	c.t.Helper()
	c.commit(c.jobChange(name, &weirv1.JobChange{Verb: verb}))
	c.start()
}

// want checks the states of all jobs. A pending job is shown with its reason.
func (c slurmCluster) want(want string) {
	c.t.Helper()
	var lines []string
	c.EachRun(0, func(run *weirv1.Run) bool {
		for _, job := range stateview.JobsOf(c.Machine, run, c.now, false) {
			line := fmt.Sprint(job.Id)
			if job.ArrayId != 0 {
				line = slurm.JobID{Number: job.ArrayId, Indices: job.ArrayIndices}.String()
			}
			line += " " + strings.TrimPrefix(job.State.String(), "JOB_STATE_")
			if job.State == weirv1.JobState_JOB_STATE_PENDING {
				line = strings.TrimSuffix(line, "PENDING") + job.Reason
			}
			lines = append(lines, line)
		}
		return true
	})
	if got := strings.Join(lines, ", "); got != want {
		c.t.Fatalf("the jobs are\n%s, want\n%s", got, want)
	}
}

func (c slurmCluster) advanceToDeadline() {
	c.t.Helper()
	id, at := c.NextDeadline()
	c.now = at
	c.commit(&weirv1.Entry{Command: &weirv1.Entry_Tick{Tick: id}})
}

func TestJobDependencies(t *testing.T) {
	c := newSlurmCluster(t)
	c.sbatch("-H", "-d after:1", "-d afterok:1", "-d afternotok:1", "-d afterany:1,afterok:2", "-d afterok:1?afterok:2", "-d afterok:1 --kill-on-invalid-dep=yes", "-d afterany:7")
	c.want("1 JobHeldUser, 2 Dependency, 3 Dependency, 4 Dependency, 5 Dependency, 6 Dependency, 7 Dependency, 8 Dependency")
	c.scontrol(weirv1.JobChange_VERB_RELEASE, "1")
	c.exit("1", 3)
	c.want("1 FAILED, 2 RUNNING, 3 DependencyNeverSatisfied, 4 RUNNING, 5 Dependency, 6 Dependency, 7 CANCELLED, 8 RUNNING")
	c.exit("2", 0)
	c.commit(c.jobChange("3", &weirv1.JobChange{Verb: weirv1.JobChange_VERB_UPDATE, Dependency: new("")}))
	c.want("1 FAILED, 2 COMPLETED, 3 None, 4 RUNNING, 5 RUNNING, 6 RUNNING, 7 CANCELLED, 8 RUNNING")
}

func TestDependentJobWaitsForProcessesToExit(t *testing.T) {
	c := newSlurmCluster(t)
	c.sbatch("-t 1", "-d singleton", "-d singleton", "-J other -d afternotok:1")
	c.advanceToDeadline()
	c.start()
	c.want("1 COMPLETING, 2 Dependency, 3 Dependency, 4 Dependency")
	if orders := stateview.JobOrders(c.Machine, c.lookup("1").Steps[0].Tasks[0].Node); len(orders) != 1 || orders[0].Order.Ending != weirv1.JobState_JOB_STATE_TIMEOUT {
		t.Errorf("job orders: %v", orders)
	}
	c.exit("1", 0)
	c.want("1 TIMEOUT, 2 RUNNING, 3 Dependency, 4 RUNNING")
}

func TestJobsStayOffNodesOfEarlierReleases(t *testing.T) {
	c := slurmCluster{newLog(), t}
	c.join("n1")
	c.commit(c.job(""))
	gangs, _ := c.Waiting(c.now)
	plan := schedule.PlaceOnFree(c.SchedulableNodes(), gangs)
	c.commit(nodeJoined("n1"))
	if len(plan.Placements) != 1 || c.apply(placements(plan.Placements...)).Err == nil {
		t.Fatalf("the plan %v was accepted after the node was downgraded", plan.Placements)
	}
	c.start()
	c.want("1 None")
	c.join("n1")
	c.start()
	c.want("1 RUNNING")
}

func TestCyclicAndUnknownDependenciesAreRejected(t *testing.T) {
	c := newSlurmCluster(t)
	c.sbatch("-H", "-d afterok:1")
	for _, entry := range []*weirv1.Entry{c.job("-d afterok:9"), c.jobChange("1", &weirv1.JobChange{Verb: weirv1.JobChange_VERB_UPDATE, Dependency: new("afterany:2")})} {
		if c.apply(entry).Err == nil {
			t.Errorf("%v was accepted", entry)
		}
	}
}

func TestJobWaitsForBeginTime(t *testing.T) {
	c := newSlurmCluster(t)
	c.sbatch("", "-b now+1hour", "-d after:1+120")
	c.want("1 RUNNING, 2 BeginTime, 3 BeginTime")
	c.now = c.now.Add(time.Hour)
	c.start()
	c.want("1 RUNNING, 2 RUNNING, 3 BeginTime")
}

func TestSuspensionDoesNotCountTowardsTheLimit(t *testing.T) {
	c := newSlurmCluster(t)
	c.sbatch("-t 10")
	_, before := c.NextDeadline()
	c.scontrol(weirv1.JobChange_VERB_SUSPEND, "1")
	if id, _ := c.NextDeadline(); id != "" {
		t.Error("a suspended job can time out")
	}
	c.now = c.now.Add(time.Hour - time.Second)
	c.scontrol(weirv1.JobChange_VERB_RESUME, "1")
	if _, after := c.NextDeadline(); after.Sub(before) != time.Hour {
		t.Errorf("the deadline moved by %v, want 1h", after.Sub(before))
	}
}

func TestNodeLossRequeuesJobUnlessNoRequeue(t *testing.T) {
	c := newSlurmCluster(t)
	c.sbatch("-N2 -c3", "-N2 --no-requeue")
	for _, name := range []string{"1", "2"} {
		c.commit(taskStatus(c.lookup(name).Steps[0].Tasks[1].Id, lost, &weirv1.Exit{WithNode: true}, nil))
	}
	c.want("1 COMPLETING, 2 COMPLETING")
	c.exit("2", 143)
	c.exit("1", 143)
	c.want("1 RUNNING, 2 NODE_FAIL")
	task, err := stateview.TaskOf(c.Machine, c.lookup("1").Steps[0].Tasks[0].Id)
	if info := task.Spec.GetJob(); err != nil || info.Restarts != 1 || !slices.Equal(info.Layout.Nodes, []string{"n1", "n2"}) {
		t.Errorf("job info: %v, %v", info, err)
	}
}

func TestArrayKeepsItsThrottle(t *testing.T) {
	c := newSlurmCluster(t)
	c.sbatch("-a 0-5%2")
	c.scontrol(weirv1.JobChange_VERB_HOLD, "1_2")
	c.scontrol(weirv1.JobChange_VERB_CANCEL, "1_4")
	c.want("1_[3,5] JobArrayTaskLimit, 1_4 CANCELLED, 1_0 RUNNING, 1_1 RUNNING, 1_2 JobHeldUser")
	c.exit("1_0", 7)
	c.scontrol(weirv1.JobChange_VERB_RELEASE, "1_2")
	c.want("1_5 JobArrayTaskLimit, 1_4 CANCELLED, 1_0 FAILED, 1_1 RUNNING, 1_2 JobArrayTaskLimit, 1_3 RUNNING")
	for _, name := range []string{"1_1", "1_2", "1_3", "1_5"} {
		c.exit(name, 0)
	}
	if job := batchjob.WholeJob(c.lookup("1"), c.now); job.State != weirv1.JobState_JOB_STATE_FAILED || job.ExitCode != 7 {
		t.Fatalf("the array is %v", job)
	}
	c.scontrol(weirv1.JobChange_VERB_REQUEUE, "1_[0,4]")
	c.exit("1_0", 0)
	c.exit("1_4", 0)
	if job := batchjob.WholeJob(c.lookup("1"), c.now); job.State != weirv1.JobState_JOB_STATE_COMPLETED || job.ExitCode != 0 {
		t.Errorf("after its requeued tasks succeeded, the array is %v", job)
	}
}

func TestAftercorrWaitsForCorrespondingTask(t *testing.T) {
	c := newSlurmCluster(t)
	c.sbatch("-a 0-2")
	c.sbatch("-a 0-2 -d aftercorr:1", "-d afterok:1_2", "-d afterany:1")
	c.exit("1_2", 0)
	c.want("1_0 RUNNING, 1_1 RUNNING, 1_2 COMPLETED, 5_[0-1] Dependency, 6 RUNNING, 7 Dependency, 5_2 RUNNING")
	c.exit("1_0", 1)
	c.exit("1_1", 0)
	c.want("1_0 FAILED, 1_1 COMPLETED, 1_2 COMPLETED, 5_0 DependencyNeverSatisfied, 6 RUNNING, 7 RUNNING, 5_2 RUNNING, 5_1 RUNNING")
}

func TestHeldArrayKeepsItsThrottle(t *testing.T) {
	c := newSlurmCluster(t)
	c.sbatch("-a 0-2%1")
	c.exit("1_0", 1)
	c.scontrol(weirv1.JobChange_VERB_HOLD, "1")
	c.scontrol(weirv1.JobChange_VERB_REQUEUE, "1_0")
	c.want("1_2 JobHeldUser, 1_0 JobArrayTaskLimit, 1_1 RUNNING")
	c.exit("1_1", 0)
	c.want("1_2 JobHeldUser, 1_0 RUNNING, 1_1 COMPLETED")
}

func TestTaskOfFinishedArrayCanBeRequeued(t *testing.T) {
	c := newSlurmCluster(t)
	c.sbatch("-a 0-1")
	c.exit("1_0", 0)
	c.exit("1_1", 1)
	c.scontrol(weirv1.JobChange_VERB_REQUEUE, "1_1")
	c.want("1_0 COMPLETED, 1_1 RUNNING")
	c.exit("1_1", 0)
	if job := batchjob.WholeJob(c.lookup("1"), c.now); job.State != weirv1.JobState_JOB_STATE_COMPLETED {
		t.Errorf("the array is %v", job)
	}
}

func TestUpdatedPendingTaskKeepsArrayDependencies(t *testing.T) {
	shorter := &weirv1.JobChange{Verb: weirv1.JobChange_VERB_UPDATE, TimeLimitMs: proto.Uint64(600_000)}
	t.Run("aftercorr", func(t *testing.T) {
		c := newSlurmCluster(t)
		c.sbatch("-a 0-1", "-a 0-1 -d aftercorr:1")
		c.commit(c.jobChange("4_1", shorter))
		c.start()
		c.want("1_0 RUNNING, 1_1 RUNNING, 4_0 Dependency, 4_1 Dependency")
		c.exit("1_1", 0)
		c.want("1_0 RUNNING, 1_1 COMPLETED, 4_0 Dependency, 4_1 RUNNING")
	})
	t.Run("singleton", func(t *testing.T) {
		c := newSlurmCluster(t)
		c.sbatch("", "-a 0-1 -d singleton")
		c.commit(c.jobChange("2_1", shorter))
		c.start()
		c.want("1 RUNNING, 2_0 Dependency, 2_1 Dependency")
		c.exit("1", 0)
		c.want("1 COMPLETED, 2_1 RUNNING, 2_0 RUNNING")
	})
}

func TestJobIndexDropsFinishedJobs(t *testing.T) {
	c := newSlurmCluster(t)
	c.sbatch("", "-d afterok:1")
	c.exit("1", 0)
	c.sbatch("-d afterok:1")
	if awaited := c.AwaitedRuns(); awaited != 0 {
		t.Errorf("the index has %d awaited runs, want 0", awaited)
	}
}

func TestJobGetsNewEndpointAfterEarlyNodeLoss(t *testing.T) {
	c := newSlurmCluster(t)
	task := func(index int) string { return c.lookup("1").Steps[0].Tasks[index].Id }
	report := func(address string) {
		entry := taskStatus(task(0), running, nil, nil)
		entry.GetTaskStatus().Job = &weirv1.JobReport{Number: 1, Address: address}
		c.commit(entry)
	}
	c.commit(c.job("-N2"))
	gangs, _ := c.Waiting(c.now.Add(time.Second))
	c.commit(placements(schedule.PlaceOnFree(c.SchedulableNodes(), gangs).Placements...))
	report("n1:1")
	neverStarted := taskStatus(task(1), lost, &weirv1.Exit{WithNode: true}, nil)
	neverStarted.GetTaskStatus().Pid = 0
	c.commit(neverStarted)
	c.commit(taskStatus(task(0), lost, &weirv1.Exit{Code: 143}, nil))
	c.now = c.now.Add(time.Minute)
	c.start()
	report("n1:2")
	if _, address := stateview.JobEndpoint(c.lookup("1")); address != "n1:2" {
		t.Errorf("the job endpoint is %q", address)
	}
}

func TestBatchJobDoesNotTriggerSchedules(t *testing.T) {
	c := newSlurmCluster(t)
	c.commit(putSchedule("report", "queue", &weirv1.Start{Run: "nightly"}))
	c.sbatch("-J nightly")
	c.exit("1", 0)
	if due := stateview.DueFirings(c.Machine); len(due) > 0 {
		t.Errorf("a batch job fired %v", due)
	}
}

func TestLargeArrayKeepsStateSmall(t *testing.T) {
	c := newSlurmCluster(t)
	c.sbatch("-a 0-99999")
	content, err := c.Snapshot()
	if runs := c.LastRunNumber(); err != nil || runs > 30 || len(content) > 32<<10 {
		t.Errorf("%d runs in %d bytes, %v", runs, len(content), err)
	}
	c.scontrol(weirv1.JobChange_VERB_CANCEL, "1")
	for index := range 8 {
		c.exit(fmt.Sprint("1_", index), 143)
	}
	if !batchjob.IsDone(c.lookup("1")) {
		t.Errorf("the array is not done: %v", c.lookup("1").Job)
	}
}

// Under random job commands, coordinators agree (including one restored from a snapshot), no array exceeds its
// throttle, and all jobs finish once they are released.
func TestJobsUnderRandomCommands(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newSlurmCluster(t)
		c.follower = restore(t, c.log)
		randomJob := func() string { return fmt.Sprint(rapid.Uint64Range(1, c.LastRunNumber()).Draw(t, "job")) }
		c.sbatch("-a 0-11%3")
		for range rapid.IntRange(1, 40).Draw(t, "commands") {
			name := randomJob()
			switch rapid.IntRange(0, 5).Draw(t, "command") {
			case 0:
				c.commit(c.job(strings.ReplaceAll(rapid.SampledFrom([]string{"", "-N2", "-H", "-a 0-11%2", "-a 0-11"}).Draw(t, "shape")+rapid.SampledFrom([]string{
					"", " -d singleton", " -d afterok:#", " -d aftercorr:#", " -d afternotok:#?after:1_7", " -d aftercorr:# --kill-on-invalid-dep=yes",
				}).Draw(t, "terms"), "#", name)))
			case 1, 2:
				if c.lookup(name).Job.Array != nil && rapid.Bool().Draw(t, "one task") {
					name += fmt.Sprint("_", rapid.IntRange(0, 11).Draw(t, "index"))
				}
				verb := weirv1.JobChange_Verb(rapid.Int32Range(1, int32(weirv1.JobChange_VERB_RESUME)).Draw(t, "verb"))
				c.commit(c.jobChange(name, &weirv1.JobChange{Verb: verb, Signal: &weirv1.JobSignal{Name: "SIGUSR1"}}))
			case 3:
				c.exit(name, rapid.Int32Range(0, 1).Draw(t, "code"))
			case 4:
				c.start()
			case 5:
				c.follower = restore(t, c.log)
			}
			checkArrays(c)
			if !bytes.Equal(snapshot(t, c.follower), snapshot(t, c.Machine)) {
				t.Fatalf("coordinators with the same log differ after entry %d", c.index)
			}
		}
		for before := uint64(0); before != c.index; {
			before = c.index
			for number := uint64(1); number <= c.LastRunNumber(); number++ {
				name := fmt.Sprint(number)
				reason := batchjob.WholeJob(c.lookup(name), c.now).Reason
				for _, line := range stateview.JobsOf(c.Machine, c.lookup(name), c.now, false) {
					reason += line.Reason
				}
				switch run := c.lookup(name); {
				case stateview.IsBusy(c.Machine, run.Id):
					c.exit(name, 0)
				case run.Job.Held:
					c.scontrol(weirv1.JobChange_VERB_RELEASE, name)
				case strings.Contains(reason, "NeverSatisfied"):
					c.scontrol(weirv1.JobChange_VERB_CANCEL, name)
				}
			}
			c.start()
		}
		c.EachRun(0, func(run *weirv1.Run) bool {
			if !batchjob.IsDone(run) {
				t.Fatalf("run %d never finishes: %v", run.Number, run.Job)
			}
			return true
		})
	})
}

// checkArrays checks that each array task is in exactly one of the array's sets, and that no array exceeds its
// throttle.
func checkArrays(c slurmCluster) {
	c.EachRun(0, func(run *weirv1.Run) bool {
		array := run.Job.Array
		if array == nil {
			return true
		}
		busy := 0
		for index := range batch.Indices(array.Going).All() {
			if stateview.IsBusy(c.Machine, batchjob.ArrayTaskID(run.Id, index)) {
				busy++
			}
		}
		if tasks := batch.TasksOf(array); len(tasks) != int(array.Count) || len(slices.Compact(tasks)) != int(array.Count) || (array.Throttle > 0 && busy > int(array.Throttle)) {
			c.t.Fatalf("array %d has the tasks %v, and %d with processes: %v", run.Number, batch.TasksOf(array), busy, array)
		}
		return true
	})
}
