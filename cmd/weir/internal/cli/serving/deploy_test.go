package serving

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/exitcode"
)

func TestDeploymentSpecs(t *testing.T) {
	file := func(name, content string) string {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	for _, c := range []struct {
		args     []string
		file     string
		settings map[string]any
		want     []string
		problem  string
	}{
		{args: []string{"digits@3"}, settings: map[string]any{"replicas": 2}, want: []string{`{"model":"digits@3","replicas":2}`}},
		{
			file:     file("many.yaml", "- digits@3\n- {model: price@1, replicas: 1..4}\n"),
			settings: map[string]any{"replicas": 0}, want: []string{`{"model":"digits@3","replicas":0}`, `{"model":"price@1","replicas":"1..4"}`},
		},
		{file: file("many.json", `["digits"]`), settings: map[string]any{}, want: []string{`{"model":"digits@latest"}`}},
		{file: file("wrong.yaml", "- 3\n"), problem: "entry 1 is not a deployment"},
		{file: file("empty.yaml", "[]\n"), problem: "list of deployments is empty"},
		{problem: "missing model"},
		{args: []string{"digits@3"}, file: "x", problem: "not both"},
	} {
		got, err := deploymentSpecs(c.args, c.file, c.settings)
		if c.problem != "" {
			if err == nil || !strings.Contains(err.Error(), c.problem) {
				t.Errorf("%v %s: %v, want %s", c.args, c.file, err, c.problem)
			}
		} else if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%v %s: got %s, want %s (%v)", c.args, c.file, got, c.want, err)
		}
	}
}

// failingCluster accepts all deployments, and then reports that some failed.
type failingCluster struct {
	weirv1.ControlClient
	submitted int
}

func (c *failingCluster) Deploy(_ context.Context, request *weirv1.DeployRequest, _ ...grpc.CallOption) (*weirv1.DeployResponse, error) {
	c.submitted += len(request.GetDeployments())
	return &weirv1.DeployResponse{Names: make([]string, len(request.GetDeployments())), Change: 9}, nil
}

func (c *failingCluster) ListDeployments(_ context.Context, request *weirv1.ListDeploymentsRequest, _ ...grpc.CallOption) (*weirv1.ListDeploymentsResponse, error) {
	if request.GetWhat() != "failed" {
		return &weirv1.ListDeploymentsResponse{}, nil
	}
	d := &weirv1.Deployment{Name: "price", Version: 1, Notes: []*weirv1.DeploymentNote{{Version: 2, Change: 9, Text: "weights.safetensors is damaged"}}}
	return &weirv1.ListDeploymentsResponse{Deployments: []*weirv1.Deployment{d}, Total: 3}, nil
}

func TestDeployReportsLoadFailures(t *testing.T) {
	cluster := new(failingCluster)
	err := deploy(t.Context(), cluster, make([]string, maxDeployments+1), true, new(strings.Builder))
	const want = "price: version 2 cannot be served: weights.safetensors is damaged\nversion 1 is still serving\nand 2 more"
	if err == nil || err.Error() != want || cluster.submitted != maxDeployments+1 {
		t.Errorf("submitted %d deployments, got %v, want %s", cluster.submitted, err, want)
	}
}

func TestParseFraction(t *testing.T) {
	for text, want := range map[string]float64{"0.1": 0.1, "10%": 0.1, "25 %": 0.25, "1": 1, "0": 0, "110%": 0, "many": 0} {
		if got, err := parseFraction(text); got != want || (err == nil) != (want > 0) {
			t.Errorf("%s is %v (%v), want %v", text, got, err, want)
		}
	}
}

// TestFractionFlags checks that the flags accept fractions and percentages, and leave range checks to the deploy
// operator.
func TestFractionFlags(t *testing.T) {
	for text, want := range map[string]float64{"0.1": 0.1, "10%": 0.1, "0": 0, "7": 7} {
		for _, flag := range []string{"traffic", "log"} {
			flags := NewDeployCommand().Flags()
			if err := flags.Set(flag, text); err != nil || flags.Lookup(flag).Value.String() != fmt.Sprint(want) {
				t.Errorf("--%s %s is %s (%v), want %v", flag, text, flags.Lookup(flag).Value, err, want)
			}
			if err := flags.Set(flag, "many"); err == nil || !strings.Contains(err.Error(), "such as 0.1 or 10%") {
				t.Errorf("--%s many: %v", flag, err)
			}
		}
	}
}

func TestPrintDeployment(t *testing.T) {
	now := time.Unix(1000, 0)
	var out strings.Builder
	mean := func(x float64) *weirv1.RecordMean { return &weirv1.RecordMean{Records: 900, Mean: &x} }
	records := &weirv1.ShowRecordsResponse{Summary: "The records look like those of the training.", Versions: []*weirv1.RecordFigures{{
		Model: "price", Version: 1, Metrics: map[string]*weirv1.RecordMean{"expensive": mean(0.04)},
		Slices: []*weirv1.RecordSlice{
			{Column: "city", Value: "Oslo", Records: 700, Prediction: mean(1300), Metrics: map[string]*weirv1.RecordMean{"expensive": mean(0.05)}},
			{Column: "city", Value: "Rome", Records: 200, Prediction: mean(1250)},
		},
	}}}
	err := printDeployment(&out, &weirv1.ShowDeploymentResponse{
		Summary: "price answers with version 1; version 2 gets 10 % of the requests.", Verdict: "Too early to say.",
		Deployment: &weirv1.Deployment{
			Name: "price", Model: "price", Replicas: 2, LeastReplicas: 1, MostReplicas: 8, Addresses: []string{"node:8000"}, Version: 1,
			Tasks: []*weirv1.Task{{Node: "n1", Pid: 71}, {Node: "n2", Pid: 72}}, ReadyVersions: []uint64{1, 0},
			Settings: &weirv1.DeploymentSettings{Follow: "latest"},
			Notes:    []*weirv1.DeploymentNote{{Time: timestamppb.New(now.Add(-time.Minute)), What: "trying", Model: "price", Version: 2, User: "ann", Text: "gets 10 % of the requests"}},
		},
		Versions: []*weirv1.VersionFigures{
			{Model: "price", Version: 1, Share: 0.9, Requests: 900, RequestsPerSecond: 15, MedianSeconds: 0.0005, P99Seconds: 0.002},
			{Model: "price", Version: 2, Share: 0.1},
		},
	}, records, now)
	if err != nil {
		t.Fatal(err)
	}
	const want = `price answers with version 1; version 2 gets 10 % of the requests.
Too early to say.

VERSION  TRAFFIC  REQUESTS/S  FAILED  REFUSED  P50     P99   REJECTED (4XX)
price@1  90 %     15          0 %     0 %      0.5 ms  2 ms  0 %
price@2  10 %     -           -       -        -       -     -

The records look like those of the training.

METRIC     VERSION  MEAN  RECORDS
expensive  price@1  0.04  900

city  VERSION  RECORDS  PREDICTION  expensive
Oslo  price@1  700      1300        0.05
Rome  price@1  200      1250        -

replicas  2 (autoscaling from 1 to 8)
process   71 on n1 is ready
process   72 on n2 is loading the model
follows   price@latest (redeployed whenever the alias moves)
address   http://node:8000/v2/models/price/infer
json      http://node:8000/v2/models/price/predict
docs      http://node:8000/v2/models/price/docs

WHEN       VERSION  EVENT   BY   
1m00s ago  price@2  trying  ann  gets 10 % of the requests
`
	if out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", out.String(), want)
	}
}

// slowGateway is a coordinator with one gateway that confirms a change at a given time.
type slowGateway struct {
	weirv1.ControlClient
	confirmAt time.Time
}

func (g slowGateway) ListDeployments(_ context.Context, r *weirv1.ListDeploymentsRequest, _ ...grpc.CallOption) (*weirv1.ListDeploymentsResponse, error) {
	response := new(weirv1.ListDeploymentsResponse)
	if r.GetWhat() == "deploying" {
		time.Sleep(min(3*time.Second, time.Until(g.confirmAt)))
		if time.Now().Before(g.confirmAt) {
			response.LaggingGateways = []string{"n2"}
		}
	}
	return response, nil
}

func TestWaitForGatewaysIsBounded(t *testing.T) {
	for delay, minWait := range map[time.Duration]time.Duration{5 * time.Second: 5 * time.Second, time.Hour: 9 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			err := awaitDeployments(t.Context(), slowGateway{confirmAt: start.Add(delay)}, 1)
			if elapsed := time.Since(start); err != nil || elapsed < minWait || elapsed > min(delay, gatewayTimeout) {
				t.Errorf("a gateway that needs %v: returned after %v, %v", delay, elapsed, err)
			}
		})
	}
}

// removableDeployments is a cluster that supports only DeleteDeployment.
type removableDeployments struct {
	weirv1.ControlClient
	names []string
}

func (r *removableDeployments) DeleteDeployment(_ context.Context, request *weirv1.DeleteDeploymentRequest, _ ...grpc.CallOption) (*weirv1.DeleteDeploymentResponse, error) {
	i := slices.Index(r.names, request.GetName())
	if i < 0 {
		return nil, status.Errorf(codes.NotFound, "there is no deployment %q", request.GetName())
	}
	r.names = slices.Delete(r.names, i, i+1)
	return new(weirv1.DeleteDeploymentResponse), nil
}

func TestRemoveDeploymentsContinuesAfterErrors(t *testing.T) {
	cluster := &removableDeployments{names: []string{"a", "b", "c"}}
	var out strings.Builder
	err := removeDeployments(t.Context(), cluster, &out, []string{"a", "x", "c", "y"})
	var exit exitcode.Error // the error that users see
	if want := "there is no deployment \"x\"\nthere is no deployment \"y\""; !errors.As(err, &exit) || exit.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
	if !slices.Equal(cluster.names, []string{"b"}) {
		t.Errorf("remaining deployments: %q, want b", cluster.names)
	}
	if want := "stopping deployment a\nstopping deployment c\n"; out.String() != want {
		t.Errorf("got output %q, want %q", out.String(), want)
	}
}
