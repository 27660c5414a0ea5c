package coordinator_test

import (
	"bytes"
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/vault"
	"github.com/weir-ml/weir/internal/test/memnet"
	"github.com/weir-ml/weir/slurm"
	"github.com/weir-ml/weir/slurm/batch"
)

// jobCluster is three coordinators whose logs and blob store share one parent directory.
type jobCluster struct {
	t       *testing.T
	ctx     context.Context
	dir     string
	store   blob.Store
	network *memnet.Network
}

func startJobCluster(t *testing.T) *jobCluster {
	c := &jobCluster{t: t, dir: t.TempDir(), network: memnet.New()}
	c.store = must(t)(blob.Open(t.Context(), "file://"+filepath.Join(c.dir, "store"))).(blob.Store)
	for _, id := range []string{"c1", "c2", "c3"} {
		stop := startWith(t, c.network, id, filepath.Join(c.dir, id), nil, c.store)
		t.Cleanup(func() {
			if err := stop(); err != nil {
				t.Error(err)
			}
		})
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	t.Cleanup(cancel)
	c.ctx = ctx
	return c
}

func must(t *testing.T) func(value any, err error) any {
	return func(value any, err error) any {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}

func (c *jobCluster) client(token string) *control.Client {
	client := must(c.t)(control.New(control.Config{Addresses: []string{"c1:1", "c2:1", "c3:1"}, Token: token, Keys: pki.KeyringOf("secret"), Dial: c.network.Dial})).(*control.Client)
	c.t.Cleanup(func() { client.Close() })
	return client
}

// user adds a user to a team and returns a client with the user's token.
func (c *jobCluster) user(name, team string, role weirv1.Right) weirv1.ControlClient {
	root := c.client("secret").Control()
	_, _ = root.ChangeTeam(c.ctx, &weirv1.ChangeTeamRequest{Team: team}) // It may already exist.
	created := must(c.t)(root.CreateToken(c.ctx, &weirv1.CreateTokenRequest{Person: name, Team: team, Right: role})).(*weirv1.CreateTokenResponse)
	return c.client(created.Token).Control()
}

func batchJob(terms *weirv1.JobTerms) *weirv1.SubmitJobRequest {
	return &weirv1.SubmitJobRequest{Terms: terms, Spec: &weirv1.JobSpec{
		Kind: weirv1.JobKind_JOB_KIND_BATCH, Name: "j", Script: []byte("#!/bin/sh\n"), Directory: "/", TimeLimitMs: 3_600_000,
	}}
}

func (c *jobCluster) change(client weirv1.ControlClient, id uint64, change *weirv1.JobChange) weirv1.JobRefusal_Cause {
	c.t.Helper()
	response := must(c.t)(client.ChangeJobs(c.ctx, &weirv1.ChangeJobsRequest{Jobs: []*weirv1.JobID{{Id: id}}, Change: change})).(*weirv1.ChangeJobsResponse)
	if len(response.Refusals) == 0 {
		return 0
	}
	return response.Refusals[0].Cause
}

func TestJobsOfTeams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const value = "a-value-that-is-secret"
		c, cancel := startJobCluster(t), &weirv1.JobChange{Verb: weirv1.JobChange_VERB_CANCEL}
		ada, bob := c.user("ada", "vision", weirv1.Right_RIGHT_SUBMITTER), c.user("bob", "vision", weirv1.Right_RIGHT_SUBMITTER)
		olga, eve := c.user("olga", "vision", weirv1.Right_RIGHT_OPERATOR), c.user("eve", "speech", weirv1.Right_RIGHT_ADMIN)
		request := batchJob(nil)
		request.Spec.Requeue = new(true)
		request.Spec.Export, request.Environment = "ALL,KEY="+value, [][]byte{[]byte("KEY=" + value), []byte("WEIR_TOKEN=hers")}
		must(t)(ada.SubmitJob(c.ctx, request))

		// Only the job's node can decrypt its environment variables.
		node := must(t)(c.client(coordinator.NodeToken("secret")).Node(c.ctx)).(weirv1.NodeService_ConnectClient)
		report := func(r *weirv1.NodeReport) { must(t)(nil, node.Send(r)) }
		report(&weirv1.NodeReport{Report: &weirv1.NodeReport_Hello{Hello: &weirv1.NodeHello{
			TakesChanges: true, Node: &weirv1.Node{
				Name: "n1", Capacity: &weirv1.Resources{CpuMillis: 1000, MemoryBytes: 8 << 30}, Labels: map[string]string{slurm.JobsLabel: "yes"},
				Edition: uint32(edition.Newest),
			},
		}}})
		var order *weirv1.NodeOrder
		for len(order.GetTasks()) == 0 {
			order = must(t)(node.Recv()).(*weirv1.NodeOrder)
		}
		task, job := order.Tasks[0].TaskId, order.Tasks[0].Job
		wrapped := must(t)(cas.New(c.store).Get(c.ctx, job.Spec.EnvironmentDigest, 1<<20)).([]byte)
		if got := must(t)(vault.Unwrap(job.EnvironmentKey, wrapped)).([]byte); string(got) != "KEY="+value {
			t.Errorf("the job's environment is %q", got)
		}
		must(t)(nil, filepath.WalkDir(c.dir, func(path string, _ fs.DirEntry, err error) error {
			if content, _ := os.ReadFile(path); bytes.Contains(content, []byte(value)) { // Directories read as empty.
				t.Errorf("%s contains the secret in plaintext", path)
			}
			return err
		}))
		report(&weirv1.NodeReport{Report: &weirv1.NodeReport_Status{Status: &weirv1.TaskStatus{
			TaskId: task, State: weirv1.TaskState_TASK_STATE_RUNNING, Pid: 7, Job: &weirv1.JobReport{Number: 1, Address: "n1:9"},
		}}})
		synctest.Wait()

		// Only the owner receives the key to the job's nodes. Changes depend on the caller's role.
		for name, client := range map[string]weirv1.ControlClient{"ada": ada, "bob": bob, "olga": olga} {
			watch := must(t)(client.WatchJob(c.ctx, &weirv1.WatchJobRequest{Id: 1})).(weirv1.Control_WatchJobClient)
			var seen *weirv1.WatchJobResponse
			for seen.GetJob().GetState() != weirv1.JobState_JOB_STATE_RUNNING || (name == "ada" && seen.Address == "") {
				seen = must(t)(watch.Recv()).(*weirv1.WatchJobResponse)
			}
			if bytes.Equal(seen.Key, job.Key) != (name == "ada") {
				t.Errorf("%s received %v; only the owner may get the key", name, seen)
			}
		}
		extendLimit := &weirv1.JobChange{Verb: weirv1.JobChange_VERB_UPDATE, MoreTimeMs: 1000}
		for desc, causes := range map[string][2]weirv1.JobRefusal_Cause{
			"a colleague cancels it":        {c.change(bob, 1, cancel), weirv1.JobRefusal_CAUSE_DENIED},
			"another team cancels it":       {c.change(eve, 1, cancel), weirv1.JobRefusal_CAUSE_UNKNOWN_JOB},
			"its owner extends the limit":   {c.change(ada, 1, extendLimit), weirv1.JobRefusal_CAUSE_DENIED},
			"its owner disables requeueing": {c.change(ada, 1, &weirv1.JobChange{Verb: weirv1.JobChange_VERB_UPDATE, Requeue: new(false)}), weirv1.JobRefusal_CAUSE_DENIED},
			"its owner lowers the limit":    {c.change(ada, 1, &weirv1.JobChange{Verb: weirv1.JobChange_VERB_UPDATE, TimeLimitMs: proto.Uint64(600_000)}), 0},
			"an operator extends the limit": {c.change(olga, 1, extendLimit), 0},
		} {
			if causes[0] != causes[1] {
				t.Errorf("%s: %v, want %v", desc, causes[0], causes[1])
			}
		}
		_, otherTeamErr := eve.SubmitJob(c.ctx, batchJob(&weirv1.JobTerms{Dependency: "afterok:1"}))
		_, missingErr := eve.SubmitJob(c.ctx, batchJob(&weirv1.JobTerms{Dependency: "afterok:9"}))
		if otherTeamErr == nil || missingErr == nil || otherTeamErr.Error() != strings.ReplaceAll(missingErr.Error(), "9", "1") {
			t.Errorf("a dependency reveals another team's job: got %v, but %v for a missing job", otherTeamErr, missingErr)
		}

		// The job's token acts as its owner, only for the Slurm methods, and only while the job runs.
		jobClient := c.client(job.Token).Control()
		if next := must(t)(jobClient.SubmitJob(c.ctx, batchJob(nil))).(*weirv1.SubmitJobResponse).Job; next.User != "ada" || next.Team != "vision" {
			t.Errorf("the job submitted %v, want user ada in team vision", next)
		}
		if _, err := jobClient.CreateToken(c.ctx, &weirv1.CreateTokenRequest{}); status.Code(err) != codes.PermissionDenied {
			t.Errorf("CreateToken with a job token: got %v, want PermissionDenied", err)
		}
		report(&weirv1.NodeReport{Report: &weirv1.NodeReport_Status{Status: &weirv1.TaskStatus{TaskId: task, State: weirv1.TaskState_TASK_STATE_ENDED}}})
		for len(order.GetConfirmed()) == 0 {
			order = must(t)(node.Recv()).(*weirv1.NodeOrder)
		}
		if _, err := jobClient.ListJobs(c.ctx, &weirv1.ListJobsRequest{}); status.Code(err) != codes.Unauthenticated {
			t.Errorf("ListJobs after the job ended: got %v, want Unauthenticated", err)
		}
	})
}

func TestJobScriptIsTeamScopedAndVariablesAreNotDigests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startJobCluster(t)
		ada, eve := c.user("ada", "vision", weirv1.Right_RIGHT_SUBMITTER), c.user("eve", "speech", weirv1.Right_RIGHT_SUBMITTER)
		dan := c.user("dan", "default", weirv1.Right_RIGHT_SUBMITTER)
		longJob := batchJob(nil)
		longJob.Spec.Script = append(longJob.Spec.Script, bytes.Repeat([]byte("#"), batch.MaxScriptBytes-len(longJob.Spec.Script))...)
		must(t)(ada.SubmitJob(c.ctx, longJob))
		digest := cas.Digest(longJob.Spec.Script)
		for name, client := range map[string]weirv1.ControlClient{"ada": ada, "dan": dan} {
			found := must(t)(client.FindObjects(c.ctx, &weirv1.FindObjectsRequest{Digests: []string{digest}})).(*weirv1.FindObjectsResponse)
			if hasScript := len(found.Missing) == 0; hasScript != (name == "ada") {
				t.Errorf("%s can find the script: %t", name, hasScript)
			}
		}
		request := batchJob(nil)
		request.Environment = [][]byte{[]byte("KEY=" + digest)}
		if _, err := eve.SubmitJob(c.ctx, request); err != nil {
			t.Errorf("a variable is looked up as a digest: %v", err)
		}
	})
}

func TestRequestsThatNameManyJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startJobCluster(t)
		root, array := c.client("secret").Control(), batchJob(&weirv1.JobTerms{Held: true})
		array.Array = "0-599"
		must(t)(root.SubmitJob(c.ctx, array))
		cancel := &weirv1.ChangeJobsRequest{RequestId: "r", Change: &weirv1.JobChange{Verb: weirv1.JobChange_VERB_CANCEL}}
		for index := range uint32(600) {
			cancel.Jobs = append(cancel.Jobs, &weirv1.JobID{Id: 1, Indices: []uint32{index}})
		}
		must(t)(root.ChangeJobs(c.ctx, cancel))
		if remaining := must(t)(root.ListJobs(c.ctx, &weirv1.ListJobsRequest{})).(*weirv1.ListJobsResponse).Jobs; len(remaining) > 0 {
			t.Errorf("%d tasks are not cancelled", len(remaining[0].ArrayIndices))
		}

		subsetRequest := &weirv1.ListJobsRequest{Jobs: []*weirv1.JobID{{Id: 1, Indices: []uint32{9, batch.MaxIndex}}, {Id: 1, Indices: []uint32{2}}}}
		if found := must(t)(root.ListJobs(c.ctx, subsetRequest)).(*weirv1.ListJobsResponse).Jobs; len(found) != 1 || !slices.Equal(found[0].ArrayIndices, []uint32{2, 9}) {
			t.Errorf("two tasks are listed as %v", found)
		}

		cancel.Jobs = slices.Repeat([]*weirv1.JobID{{Id: 1}}, 100_001)
		_, changeErr := root.ChangeJobs(c.ctx, cancel)
		_, listErr := root.ListJobs(c.ctx, &weirv1.ListJobsRequest{Jobs: cancel.Jobs})
		if status.Code(changeErr) != codes.InvalidArgument || status.Code(listErr) != codes.InvalidArgument {
			t.Errorf("too many jobs: ChangeJobs returned %v and ListJobs %v, want InvalidArgument", changeErr, listErr)
		}
	})
}

func TestArchivedJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const jobs = 220
		c := startJobCluster(t)
		root := c.client("secret").Control()
		all := &weirv1.ChangeJobsRequest{Change: &weirv1.JobChange{Verb: weirv1.JobChange_VERB_CANCEL}}
		for i := range uint64(jobs) {
			request := batchJob(&weirv1.JobTerms{Held: true})
			if i == 0 {
				request.Array = "0-2"
			}
			must(t)(root.SubmitJob(c.ctx, request))
			all.Jobs = append(all.Jobs, &weirv1.JobID{Id: i + 1})
		}
		must(t)(root.ChangeJobs(c.ctx, all))
		for {
			if batches := must(t)(c.store.List(c.ctx, "runs/")).([]blob.Object); len(batches) > 0 {
				break
			}
			time.Sleep(time.Minute) // virtual time
		}
		list := func(request *weirv1.ListJobsRequest) []*weirv1.Job {
			return must(t)(root.ListJobs(c.ctx, request)).(*weirv1.ListJobsResponse).Jobs
		}
		if found := list(&weirv1.ListJobsRequest{EndedSince: &timestamppb.Timestamp{}}); len(found) != jobs || len(found[0].ArrayIndices) != 3 {
			t.Errorf("accounting has %d jobs", len(found))
		}
		must(t)(root.SubmitJob(c.ctx, batchJob(&weirv1.JobTerms{Dependency: "afterok:2"})))
		must(t)(root.RetryRun(c.ctx, &weirv1.RetryRunRequest{Run: "1"}))
		if cause := c.change(root, 3, &weirv1.JobChange{Verb: weirv1.JobChange_VERB_REQUEUE_HOLD}); cause != 0 {
			t.Errorf("requeue: %v", cause)
		}
		found := list(&weirv1.ListJobsRequest{})
		if len(found) != 3 || len(found[0].ArrayIndices) != 3 || found[1].Reason != "JobHeldUser" || found[2].Reason != "DependencyNeverSatisfied" {
			t.Errorf("the queue has %v", found)
		}
	})
}
