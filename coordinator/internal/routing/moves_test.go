package routing

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/serve/auth"
	"github.com/weir-ml/weir/serve/route"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
)

// joinChart registers the nodes of the Helm chart: the serving agent n1, and the engine "pods".
func (s *harness) joinChart(e edition.Edition) {
	for _, node := range []*weirv1.Node{
		{Name: "pods", Engine: "kubernetes", Labels: map[string]string{edition.ImagesLabel: "yes"}},
		{Name: "n1", Gateway: "n1:8000", Labels: map[string]string{"user-code": "refuse", edition.StopsServingLabel: "yes"}},
	} {
		node.Edition, node.Capacity = uint32(e), &weirv1.Resources{CpuMillis: 2000, MemoryBytes: 64 << 30}
		s.mustApply(&weirv1.Entry{Command: &weirv1.Entry_NodeJoined{NodeJoined: node}})
	}
}

func newChart(t *testing.T, e edition.Edition) *harness {
	s := newHarness(t, 0)
	s.joinChart(e)
	return s
}

func (s *harness) mustApply(entry *weirv1.Entry) {
	s.Helper()
	if err := s.apply(entry); err != nil {
		s.Fatal(err)
	}
}

func (s *harness) stopAgent() {
	s.mustApply(&weirv1.Entry{Command: &weirv1.Entry_ChangeNode{ChangeNode: &weirv1.NodeChange{Node: "n1", Stopping: true}}})
}

func (s *harness) rulesOf(task string) *weirv1.Doors {
	return ProcessRules(s.machine, s.table.Doors.Secrets, task, time.Time{})
}

// firstWithCode is the lowest version that has user code.
const firstWithCode = 10

// load makes every process report on its versions once. Nothing loads in the image "broken".
func (s *harness) load() {
	s.settle()
	for _, spec := range stateview.Desired(s.machine) {
		for name, versions := range s.process(spec.TaskId).desired {
			for _, v := range versions {
				status := &weirv1.HeldStatus{Deployment: name, Version: v.Version, Digest: v.Digest, UserCode: v.Version >= firstWithCode}
				if spec.Image == "broken" {
					status.Error, status.UserCode = "no python", false
				} else if status.UserCode && s.rulesOf(spec.TaskId).RefuseUserCode && !v.PredatesIsolation {
					status.Error = "refused"
				}
				s.RecordStatuses(spec.TaskId, []*weirv1.HeldStatus{status})
			}
		}
	}
	s.settle()
}

// wantServed checks the version, node and image with which gateways serve the deployment "a", and returns its first task.
func (s *harness) wantServed(want string) (taskID string) {
	s.Helper()
	target, err := route.Find(s.table, "a", "")
	if err != nil || len(target.Pool.Processes) != 1 {
		s.Fatalf("want %s, but the target is %v: %v", want, target, err)
	}
	process := target.Pool.Processes[0]
	task, _ := stateview.TaskOf(s.machine, process.TaskId)
	if got := strings.TrimSpace(fmt.Sprintf("v%d %s on %s %s", target.Route.Version.Version, target.Pool.Name, process.Node, task.Spec.Image)); got != want {
		s.Fatalf("served: %s, want %s", got, want)
	}
	return process.TaskId
}

func TestUserCodeMovesToItsOwnProcesses(t *testing.T) {
	for before, settings := range map[string]string{"v1 shared on n1": "", "v1 deployment/a on n1": `, "isolated": true`} {
		s := newChart(t, edition.Newest)
		s.deploy("a", 1, settings)
		s.load()
		s.deploy("a", firstWithCode, "")
		s.load()
		s.wantServed(before)
		s.load()
		s.wantServed("v10 deployment/a on pods")
	}
}

func TestCandidateWithUserCodeMovesItsDeployment(t *testing.T) {
	s := newChart(t, edition.Newest)
	s.deploy("a", 1, "")
	s.load()
	s.deploy("a", firstWithCode, `, "traffic": 0.1`)
	for range 3 { // The candidate is refused, the current version moves, and the candidate follows.
		s.load()
	}
	s.wantServed("v1 deployment/a on pods")
	if rollout := route.Route(s.table, "a").Trial; !rollout.GetReady() {
		t.Errorf("the rollout is %v", rollout)
	}
}

func TestImageChangesWithTheVersion(t *testing.T) {
	s := newChart(t, edition.Newest)
	s.deploy("a", 1, `, "image": "old"`)
	s.load()
	first := s.wantServed("v1 deployment/a on pods old")
	s.deploy("a", 2, `, "image": "broken"`)
	s.load()
	s.wantServed("v1 deployment/a on pods old")
	s.deploy("a", 2, "")
	s.load()
	if task := s.wantServed("v2 deployment/a on pods old"); task != first {
		t.Errorf("%s has replaced %s, although the image is the same", task, first)
	}
	s.deploy("a", 3, `, "image": "new"`)
	s.settle()
	s.wantServed("v2 deployment/a on pods old")
	s.load()
	s.wantServed("v3 deployment/a on pods new")
	s.mustApply(&weirv1.Entry{Command: &weirv1.Entry_ChangeDeployments{ChangeDeployments: &weirv1.DeploymentChanges{
		Changes: []*weirv1.ChangeDeploymentRequest{{Name: "a", Action: weirv1.DeploymentAction_DEPLOYMENT_ACTION_ROLLBACK}},
	}}})
	s.load()
	s.wantServed("v2 deployment/a on pods old")
	if tasks := stateview.Desired(s.machine); len(tasks) != 1 {
		t.Errorf("processes are left over: %v", tasks)
	}
}

func TestPendingImageIsShownAndCanBeCanceled(t *testing.T) {
	s := newChart(t, edition.Newest)
	s.deploy("a", 1, `, "image": "old"`)
	s.load()
	s.deploy("a", 1, `, "image": "mistyped"`)
	s.settle()
	d := stateview.Deployments(s.machine, "a")[0]
	d.Reason = "ErrImagePull"
	if summary := Summarize(d); !strings.Contains(summary, "in the image mistyped: ErrImagePull") {
		t.Errorf("the summary is %q", summary)
	}
	s.deploy("a", 1, "")
	s.settle()
	if tasks := stateview.Desired(s.machine); len(tasks) != 1 || tasks[0].Image != "old" {
		t.Errorf("the processes are %v", tasks)
	}
}

func TestSecretsOpenOnlyOneDeployment(t *testing.T) {
	s := newChart(t, edition.Newest)
	known := slices.Clone(s.table.Doors.Secrets)
	for range 2 { // The second deployment of the name could belong to another team.
		s.deploy("a", 1, `, "image": "x"`)
		s.load()
		task := s.wantServed("v1 deployment/a on pods x")
		secrets := s.rulesOf(task).Secrets
		if len(secrets) != 1 || slices.Contains(known, secrets[0]) || !slices.Equal(secrets, auth.ProcessSecrets(s.table.Doors, task)) {
			t.Errorf("%s has the secrets %v; those of others are %v", task, secrets, known)
		}
		known = append(known, secrets...)
		s.mustApply(&weirv1.Entry{Command: &weirv1.Entry_DeleteDeployment{DeleteDeployment: "a"}})
	}
}

func TestUpgradeMovesUserCodeWhileItServes(t *testing.T) {
	s := newChart(t, rules.IsolationEdition-1)
	s.deploy("a", firstWithCode, "")
	s.load()
	if task := s.wantServed("v10 shared on n1"); !slices.Equal(s.rulesOf(task).Secrets, s.table.Doors.Secrets) {
		t.Error("the process rejects the gateways of the earlier release")
	}
	s.joinChart(edition.Newest)
	s.settle()
	s.wantServed("v10 shared on n1")
	if len(s.machine.UnconfinedDeployments()) != 1 || !route.Route(s.table, "a").Version.PredatesIsolation {
		t.Error("the deployment is not marked while it moves")
	}
	s.load()
	s.wantServed("v10 deployment/a on pods")
	if len(s.machine.UnconfinedDeployments()) != 0 || route.Route(s.table, "a").Version.PredatesIsolation {
		t.Error("the deployment is still marked after it has moved")
	}
}

func TestMoveWaitsForARunningCandidate(t *testing.T) {
	s := newChart(t, rules.IsolationEdition-1)
	s.deploy("a", firstWithCode, `, "isolated": true`)
	s.load()
	s.deploy("a", firstWithCode+1, `, "traffic": 0.1`)
	s.load()
	s.joinChart(edition.Newest)
	s.settle()
	s.report("deployment/a/2/serve/0/1", "a", firstWithCode, 0, "")
	s.settle()
	s.wantServed("v10 deployment/a on n1")
	s.report("deployment/a/2/serve/0/1", "a", firstWithCode+1, 0, "")
	s.settle()
	s.wantServed("v10 deployment/a on pods")
}

func TestCrashesOfTheOldImageDoNotAbortItsReplacement(t *testing.T) {
	s := newChart(t, edition.Newest)
	s.deploy("a", 1, `, "image": "old"`)
	s.load()
	s.deploy("a", 1, `, "image": "new"`)
	crash := &weirv1.TaskStatus{
		TaskId: s.wantServed("v1 deployment/a on pods old"), State: weirv1.TaskState_TASK_STATE_LOST, Exit: &weirv1.Exit{Code: 1, Permanent: true},
	}
	s.mustApply(&weirv1.Entry{Command: &weirv1.Entry_TaskStatus{TaskStatus: crash}})
	s.load()
	s.wantServed("v1 deployment/a on pods new")
}

func TestStoppingAgentServesUntilItsSuccessorHasLoaded(t *testing.T) {
	s := newChart(t, edition.Newest)
	s.deploy("a", 1, "")
	s.load()
	s.stopAgent()
	s.settle()
	s.wantServed("v1 shared on n1")
	s.report("pool/shared/1/serve/0/2", "a", 1, 0, "the store is down")
	s.settle()
	s.wantServed("v1 shared on n1")
	s.load()
	if task := s.wantServed("v1 shared on pods"); !s.rulesOf(task).RefuseUserCode {
		t.Error("a pod of the shared pool accepts user code")
	}
}

// Whatever happens while processes move, the deployment ends with its replicas, in one image, where its code may run.
func TestMovesConverge(t *testing.T) {
	for seed := range uint64(300) {
		s, random := newChart(t, edition.Newest), rand.New(rand.NewPCG(seed, 0))
		s.deploy("a", 1, "")
		s.load()
		for range 20 {
			tasks := stateview.Desired(s.machine)
			switch random.IntN(6) {
			case 0:
				settings := []string{"", "", `, "replicas": 2`, `, "isolated": true`, `, "image": "x"`, `, "image": "broken"`}
				s.deploy("a", 1+random.IntN(firstWithCode+3), settings[random.IntN(len(settings))])
			case 1:
				s.stopAgent()
			case 2:
				s.joinChart(edition.Newest)
			case 3:
				s.settle()
			case 4:
				s.load()
			default:
				if len(tasks) > 0 {
					lost := &weirv1.TaskStatus{TaskId: tasks[random.IntN(len(tasks))].TaskId, State: weirv1.TaskState_TASK_STATE_LOST}
					s.mustApply(&weirv1.Entry{Command: &weirv1.Entry_TaskStatus{TaskStatus: lost}})
				}
			}
		}
		for range 3 {
			s.load()
		}
		d, tasks := s.machine.DeploymentByName("a"), stateview.Desired(s.machine)
		isWrong := func(task *weirv1.TaskSpec) bool {
			return task.Image != d.Image || (d.Version >= firstWithCode && s.rulesOf(task.TaskId).RefuseUserCode)
		}
		if d.Next != nil || len(tasks) != int(d.Replicas) || s.ReplicaCounts()["a"].Ready != len(tasks) || slices.ContainsFunc(tasks, isWrong) {
			t.Fatalf("seed %d: the deployment is %v, with the processes %v", seed, d, tasks)
		}
	}
}
