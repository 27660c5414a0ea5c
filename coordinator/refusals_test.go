package coordinator_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/test/memnet"
	"github.com/weir-ml/weir/slurm"
)

// A task can start and use its token before a follower has applied the entry that created the task.
func TestLaggingFollowerLeavesTokensToTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ids := startJobCluster(t), []string{"c1", "c2", "c3"}
		leader(t, c.network)
		<-time.After(5 * time.Second) // A new cluster reopens its connections once.
		leaderID := leader(t, c.network)
		follower := ids[(slices.Index(ids, leaderID)+1)%len(ids)]
		defer c.network.StallLinks(func(a, b string) bool { return a == follower && slices.Contains(ids, b) })()

		for kind, token := range c.issueTokens() {
			for presented, want := range map[string]codes.Code{token: codes.OK, token + "x": codes.Unauthenticated} {
				client := must(t)(control.New(control.Config{
					Addresses: []string{follower + ":1", leaderID + ":1"}, Token: presented, Keys: pki.KeyringOf("secret"), Dial: c.network.Dial,
				})).(*control.Client)
				defer client.Close()
				var err error
				if kind == "MLflow" { // No method accepts all kinds.
					_, err = client.Control().FindObjects(c.ctx, &weirv1.FindObjectsRequest{})
				} else {
					_, err = client.Control().ListJobs(c.ctx, &weirv1.ListJobsRequest{})
				}
				if status.Code(err) != want {
					t.Errorf("%s token: got %v, want %v", kind, err, want)
				}
			}
		}
	})
}

// Until its lease ends, a leader cannot determine whether a successor has placed a task that it does not know.
func TestLeaderWithoutAQuorumDoesNotRefuseUnknownTasks(t *testing.T) {
	const task = "run/step/1/worker/0/1"
	for token, refusal := range map[string]codes.Code{
		keyring.JobToken("key", task):     codes.Unauthenticated,
		keyring.TaskToken("secret", task): codes.NotFound,
	} {
		withLeader(t, func(t *testing.T, network *memnet.Network, leaderID string) {
			client := must(t)(control.New(control.Config{
				Addresses: []string{leaderID + ":1"}, Token: token, Keys: pki.KeyringOf("secret"), Dial: network.Dial,
			})).(*control.Client)
			defer client.Close()
			call := func() codes.Code {
				ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				defer cancel()
				_, err := weirv1.NewTaskServiceClient(client.Conn()).GetScope(ctx, &weirv1.GetScopeRequest{})
				return status.Code(err)
			}
			if got := call(); got != refusal {
				t.Errorf("with a quorum: got %v, want %v", got, refusal)
			}
			ids := []string{"c1", "c2", "c3"}
			defer network.StallLinks(func(a, b string) bool { return slices.Contains(ids, a) && slices.Contains(ids, b) })()
			if got := call(); got != codes.Unavailable {
				t.Errorf("without a quorum: got %v, want Unavailable", got)
			}
		})
	}
}

// issueTokens returns a new token of each kind that acts for a user.
func (c *jobCluster) issueTokens() (byKind map[string]string) {
	check, root := must(c.t), c.client("secret").Control()
	request := &weirv1.CreateTokenRequest{Person: "ada", Team: "default", Right: weirv1.Right_RIGHT_SUBMITTER}
	user := check(root.CreateToken(c.ctx, request)).(*weirv1.CreateTokenResponse).Token
	browser := keyring.BrowserToken("secret", check(pki.ParseToken(user)).(pki.Token).ID, time.Now().Add(time.Hour))
	byKind = map[string]string{"user": user, "browser": browser}

	check(root.SubmitJob(c.ctx, batchJob(nil)))
	check(root.SubmitRun(c.ctx, &weirv1.SubmitRunRequest{
		Spec: "{apiVersion: weir/v1, kind: Workflow, name: x, steps: {a: {operator: command, with: {command: [x], mlflow: true}}}}",
	}))
	node := check(c.client(coordinator.NodeToken("secret")).Node(c.ctx)).(weirv1.NodeService_ConnectClient)
	check(nil, node.Send(&weirv1.NodeReport{Report: &weirv1.NodeReport_Hello{Hello: &weirv1.NodeHello{
		TakesChanges: true, Node: &weirv1.Node{
			Name: "n1", Edition: uint32(edition.Newest), Labels: map[string]string{slurm.JobsLabel: "yes"},
			Capacity: &weirv1.Resources{CpuMillis: 4000, MemoryBytes: 32 << 30},
		},
	}}}))
	for byKind["job"] == "" || byKind["MLflow"] == "" {
		for _, task := range check(node.Recv()).(*weirv1.NodeOrder).Tasks {
			if task.Job != nil {
				byKind["job"] = task.Job.Token
			} else {
				byKind["MLflow"] = string(task.Secrets[0].Value)
			}
		}
	}
	return byKind
}
