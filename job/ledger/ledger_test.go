package ledger

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// fakeJob drives a ledger with a fake clock. A normal step takes 100 ms.
type fakeJob struct {
	*Ledger
	now time.Time
}

const stepTime = 100 * time.Millisecond

func startJob() *fakeJob {
	j := &fakeJob{Ledger: new(Ledger), now: noon}
	j.Begin(noon)
	j.Assign(assignment(0, 0, "worker/0/1", "ps/0/1", "ps/1/1"))
	return j
}

// assignment returns an assignment of tasks whose lineage starts at version restore.
func assignment(lineage uint32, restore uint64, tasks ...string) *weirv1.Assignment {
	a := &weirv1.Assignment{Lineage: lineage, Restore: &weirv1.Checkpoint{Version: restore}}
	for _, task := range tasks {
		member := &weirv1.Member{TaskId: "R/train/1/" + task, Indices: []uint32{0}}
		if strings.HasPrefix(task, "ps") {
			a.Servers = append(a.Servers, member)
		} else {
			a.Workers = append(a.Workers, member)
		}
	}
	return a
}

// step publishes the next version after the given time.
func (j *fakeJob) step(elapsed time.Duration) {
	j.now = j.now.Add(elapsed)
	j.Publish(j.Version+1, j.now)
}

func (j *fakeJob) steps(n int) {
	for range n {
		j.step(stepTime)
	}
}

func (j *fakeJob) checkParts(test *testing.T, productive, repeated, waiting, checkpoint, recovery time.Duration) {
	test.Helper()
	want := [NumParts]time.Duration{productive, repeated, waiting, checkpoint, recovery}
	if got := j.Finalized().Parts; got != want {
		test.Errorf("parts are %v, want %v", got, want)
	}
}

func TestStepsAreProductive(t *testing.T) {
	run := startJob()
	run.steps(30)
	run.step(stepTime * 3 / 2) // normal jitter
	run.checkParts(t, 30*stepTime+stepTime*3/2, 0, 0, 0, 0)
}

func TestReplacementBeforeTheFirstStepIsNoRecovery(t *testing.T) {
	run := startJob()
	run.Assign(assignment(1, 0, "worker/0/1", "ps/0/2", "ps/1/2"))
	run.step(stepTime + time.Second)
	run.steps(29)
	run.checkParts(t, 30*stepTime, 0, time.Second, 0, 0)
}

// Jitter in millisecond steps must not count as waiting.
func TestShortStepsAreMerged(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	run := startJob()
	run.step(time.Millisecond)
	for range 20_000 {
		run.step(time.Duration(random.ExpFloat64() * float64(time.Millisecond)))
	}
	if r := run.Report(); r.Ettr < 0.98 {
		t.Errorf("%v", r)
	}
}

func TestStartupAndSlowStepsAreWaiting(t *testing.T) {
	run := startJob()
	run.step(3 * time.Second)
	run.steps(30)
	run.step(time.Second)
	run.steps(3)
	run.checkParts(t, 35*stepTime, 0, 3*time.Second+time.Second-2*stepTime, 0, 0)
	if causes := run.Finalized().Causes; len(causes) != 2 || causes[0].Reason != "training started" {
		t.Errorf("causes are %+v", causes)
	}
}

func TestLostServerIsRecovery(t *testing.T) {
	run := startJob()
	run.steps(20)
	run.Assign(assignment(0, 0, "worker/0/1", "ps/0/1"))
	run.step(stepTime + 250*time.Millisecond)
	run.Assign(assignment(0, 0, "worker/0/1", "ps/0/1", "ps/1/2")) // The replacement causes no delay.
	run.steps(20)
	run.checkParts(t, 41*stepTime, 0, 0, 0, 250*time.Millisecond)
	causes := run.Finalized().Causes
	if len(causes) != 1 || causes[0].Reason != "server 1 dropped out" || causes[0].Task != "R/train/1/ps/1/1" {
		t.Errorf("causes are %+v", causes)
	}
}

func TestScaleDownIsNotRecovery(t *testing.T) {
	run := startJob()
	run.steps(20)
	fewer := assignment(0, 0, "worker/0/1", "ps/0/1")
	fewer.Copies = []*weirv1.Copies{{Listed: []uint32{0}}}
	run.Assign(fewer)
	run.step(2 * stepTime)
	run.steps(5)
	run.checkParts(t, 26*stepTime, 0, stepTime, 0, 0)
}

// Losing a backup delays steps too, because the primary waits for its acknowledgment.
func TestLostBackupIsRecovery(t *testing.T) {
	run := startJob()
	withBackup := assignment(0, 0, "worker/0/1", "ps/0/1", "ps/1/1")
	withBackup.Servers[1].Indices, withBackup.Copies = nil, []*weirv1.Copies{{Listed: []uint32{0, 1}}}
	run.Assign(withBackup)
	run.steps(20)
	run.Assign(assignment(0, 0, "worker/0/1", "ps/0/1"))
	run.step(2 * stepTime)
	run.steps(5)
	run.checkParts(t, 26*stepTime, 0, 0, 0, stepTime)
}

// The worker may learn of a loss only after the version that it delayed.
func TestLateAssignmentExplainsPreviousInterval(t *testing.T) {
	run := startJob()
	run.steps(20)
	run.step(time.Second)
	run.Assign(assignment(0, 0, "worker/0/1", "ps/0/1"))
	run.step(2 * stepTime)
	run.steps(19)
	run.checkParts(t, 41*stepTime, 0, 0, 0, time.Second)
	if causes := run.Finalized().Causes; len(causes) != 1 || causes[0].Times != 1 {
		t.Errorf("causes are %+v", causes)
	}
}

func TestStepsAfterRollbackAreRepeated(t *testing.T) {
	run := startJob()
	run.steps(20)
	run.Assign(assignment(1, 15, "worker/0/1"))
	run.step(time.Second + stepTime)
	run.steps(14)
	run.checkParts(t, 30*stepTime, 5*stepTime, 0, 0, time.Second)
}

func TestCheckpointsSlowStepsDown(t *testing.T) {
	run := startJob()
	run.steps(20)
	for range 4 {
		run.Save(20 * time.Millisecond)
		run.step(stepTime + 20*time.Millisecond)
	}
	run.steps(10)
	run.checkParts(t, 34*stepTime, 0, 0, 80*time.Millisecond, 0)
}

func TestMeasuredWaitingReplacesTheGuess(t *testing.T) {
	run := startJob()
	run.steps(45)
	run.step(6 * stepTime)
	run.steps(49)
	r := run.Report()
	Correct(r, 0.8, "worker 3 on n2 is slow")
	Explain(r, nil)
	if r.Summary != "20.0% of 10 s was productive; 8 s spent on waiting (worker 3 on n2 is slow)" {
		t.Error(r.Summary)
	}
}

func TestEvaluationIsProductive(t *testing.T) {
	run := startJob()
	run.steps(20)
	run.Work(5 * time.Second)
	run.step(5*time.Second + stepTime)
	run.steps(10)
	run.checkParts(t, 31*stepTime+5*time.Second, 0, 0, 0, 0)
}

// A replacement worker resumes from the last stored ledger. Versions published since then are still productive.
func TestReplacementWorkerResumesLedger(t *testing.T) {
	run := startJob()
	run.steps(50)
	content, err := run.Encode()
	if err != nil {
		t.Fatal(err)
	}
	run.now = run.now.Add(30*stepTime + 700*time.Millisecond)
	if run.Ledger, err = Decode(content); err != nil {
		t.Fatal(err)
	}
	run.Assign(assignment(0, 0, "worker/0/2", "ps/0/1", "ps/1/1"))
	run.Publish(81, run.now.Add(stepTime))
	run.now = run.now.Add(stepTime)
	run.steps(10)
	run.checkParts(t, 91*stepTime, 0, 0, 0, 700*time.Millisecond)
}

func TestTimeBetweenAttemptsIsExcluded(t *testing.T) {
	run := startJob()
	run.steps(20)
	run.now = run.now.Add(48 * time.Hour)
	run.Begin(run.now)
	run.step(stepTime + time.Second)
	run.steps(10)
	run.checkParts(t, 31*stepTime, 0, 0, 0, time.Second)
}

// Every moment between the first assignment and the latest version belongs to exactly one category.
func TestPartsAddUpToTheWallTime(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 17))
		run := startJob()
		wall, since := time.Duration(0), run.now
		for range 200 {
			run.now = run.now.Add(time.Duration(random.ExpFloat64() * float64(stepTime)))
			if random.IntN(50) == 0 {
				run.now = run.now.Add(-time.Second) // The clock jumps backward.
			}
			switch random.IntN(12) {
			case 0:
				run.Assign(assignment(run.Lineage, 0, "worker/0/1", []string{"ps/0/1", "ps/1/7", "x"}[random.IntN(3)]))
			case 1:
				run.Assign(assignment(run.Lineage+1, run.Version-min(run.Version, random.Uint64N(10)), "worker/0/1"))
			case 2:
				run.Save(time.Duration(random.IntN(int(time.Second))))
			case 3:
				run.Work(time.Duration(random.IntN(int(time.Second))))
			case 4:
				content, err := run.Encode()
				if err != nil {
					t.Fatal(err)
				}
				decoded, err := Decode(content)
				if err != nil || !reflect.DeepEqual(decoded.Finalized(), run.Finalized()) {
					t.Fatalf("seed %d: %+v was written, %+v read: %v", seed, run.Ledger, decoded, err)
				}
				run.Ledger = decoded
			default:
				wall += max(run.now.Sub(since), 0)
				since = since.Add(max(run.now.Sub(since), 0))
				run.Publish(run.Version+1+random.Uint64N(2)*random.Uint64N(50), run.now)
			}
			sum, lost := time.Duration(0), time.Duration(0)
			finalized := run.Finalized()
			for part, elapsed := range finalized.Parts {
				if elapsed < 0 {
					t.Fatalf("seed %d: %v of %v", seed, elapsed, Category(part))
				}
				sum += elapsed
			}
			for _, c := range finalized.Causes {
				lost += c.Took
			}
			if sum != wall || run.Total() != wall {
				t.Fatalf("seed %d: parts add up to %v, %v in all, in %v", seed, sum, run.Total(), wall)
			}
			if unproductive := finalized.Parts[Waiting] + finalized.Parts[Checkpoint] + finalized.Parts[Recovery]; lost != unproductive {
				t.Fatalf("seed %d: causes add up to %v, want %v", seed, lost, unproductive)
			}
		}
	}
}

func TestReport(t *testing.T) {
	run := startJob()
	run.steps(20)
	run.Assign(assignment(0, 0, "worker/0/1", "ps/0/1"))
	run.step(stepTime + 400*time.Millisecond)
	run.steps(75)
	r := run.Report()
	late := &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_TASK_LATE, TaskId: "R/train/1/ps/1/1", Message: "server 1 on n2 is not responding: others do its work"}
	Explain(r, []*weirv1.Event{late})
	if r.Causes[0].Text != "server 1 on n2 is not responding; its work was reassigned" {
		t.Errorf("the cause is %q", r.Causes[0].Text)
	}
	Explain(r, []*weirv1.Event{late, {Kind: weirv1.EventKind_EVENT_KIND_TASK_LOST, TaskId: "R/train/1/ps/1/1", Message: "server 1 on n2 was killed by signal 9"}})
	if r.Ettr != 0.96 {
		t.Errorf("the ratio is %v", r.Ettr)
	}
	if want := "96.0% of 10 s was productive; 400 ms spent on recovery (server 1 on n2 is not responding; its work was reassigned; later server 1 on n2 was killed by signal 9)"; r.Summary != want {
		t.Errorf("%q, want %q", r.Summary, want)
	}
}

func TestIncarnationsOfOneSlotHaveSeparateCauses(t *testing.T) {
	var l Ledger
	var events []*weirv1.Event
	for i, outcome := range []string{"was killed", "was given up", "was killed"} {
		task := fmt.Sprintf("R/train/1/ps/1/%d", i+1)
		l.addCause(Interval{Part: Recovery, Reason: "server 1 dropped out", Task: task}, time.Second)
		events = append(events, &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_TASK_LOST, TaskId: task, Message: outcome})
	}
	r := l.Report()
	Explain(r, events)
	if len(r.Causes) != 2 || causeText(r.Causes[0]) != "was killed, 2 times" || r.Causes[0].Seconds != 2 || causeText(r.Causes[1]) != "was given up" {
		t.Errorf("the causes are %v", r.Causes)
	}
}

func FuzzDecode(f *testing.F) {
	run := startJob()
	run.steps(20)
	content, err := run.Encode()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(content)
	f.Fuzz(func(t *testing.T, content []byte) {
		l, err := Decode(content)
		if err != nil {
			return
		}
		l.Publish(l.Version+1, l.At.Add(time.Second))
		if strings.Contains(l.Report().String(), "NaN") {
			t.Errorf("%+v", l)
		}
	})
}
