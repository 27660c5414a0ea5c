package bench

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	inferencev2 "github.com/weir-ml/weir/api/inference/v2"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// moduleCluster is the cluster of one release.
type moduleCluster struct {
	*peerCluster
	weir launcher
	// code is the directory with moduleScripts.
	code string
	// numRuns is the number of the last run.
	numRuns int
	// gateway is the address that serves the deployed model.
	gateway string
}

// command runs a command of the cluster's own client.
func (c *moduleCluster) command(ctx context.Context, arguments ...string) error {
	if _, err := outputOf(c.client(ctx, c.weir, arguments...)); err != nil {
		return fmt.Errorf("weir %s %s: %w", arguments[0], arguments[1], err)
	}
	return nil
}

// run runs a workflow, and returns the finished steps by name.
func (c *moduleCluster) run(ctx context.Context, workflow string) (map[string]*weirv1.Step, error) {
	path := filepath.Join(c.code, "modules.yaml")
	if err := os.WriteFile(path, []byte(workflow), 0o600); err != nil {
		return nil, err
	}
	if err := c.command(ctx, "submit", path); err != nil {
		return nil, err
	}
	c.numRuns++
	hasEnded := func(update *weirv1.WatchRunResponse) bool { return update.GetRun().GetEndedAt() != nil }
	run, err := watchRun(ctx, c.api, strconv.Itoa(c.numRuns), "modules", hasEnded)
	if err != nil {
		return nil, err
	}
	return c.stepsOf(ctx, run)
}

const moduleWorkflowHead = "apiVersion: weir/v1\nkind: Workflow\nname: modules\nseed: 1\n"

// trainWorkflow returns a workflow that trains a model on a table and registers it.
func (m moduleModel) trainWorkflow(table string) string {
	var categories []string
	for _, c := range m.columns {
		switch c.kind {
		case categoryColumn:
			categories = append(categories, c.name)
		case historyColumn:
			categories = append(categories, "each("+c.name+") as item")
		}
	}
	label := m.labels[0]
	if len(m.labels) > 1 {
		label = "[" + strings.Join(m.labels, ", ") + "]"
	}
	return moduleWorkflowHead + fmt.Sprintf(`inputs: {%s}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: %s, categories: [%s], holdout: 0}}
  train:
    operator: train
    resources: {memory: 2GiB}
    with: {data: "${steps.split.train}", model: {class: "modulesnets:%s"}, optimizer: {name: adam, learning_rate: 0.001}, epochs: 1, batch: 512, replicas: 1}
  export: {operator: export, with: {model: "${steps.train.model}", name: %s}}
`, fileInput("data", table), label, strings.Join(categories, ", "), m.class, m.name)
}

// resources returns an entry for the flow mapping of a step that runs the model, or nothing.
func (m moduleModel) resources() string {
	if m.memory == "" {
		return ""
	}
	return "resources: {memory: " + m.memory + "}, "
}

// predictWorkflow returns a workflow that scores two tables, one after the other.
func (m moduleModel) predictWorkflow(short, long string) string {
	return moduleWorkflowHead + fmt.Sprintf(`inputs: {%s, %s}
steps:
  short: {operator: predict, %[4]scache: false, with: {data: "${inputs.short}", model: %[3]s@1, columns: [id]}}
  long: {operator: predict, %[4]scache: false, after: [short], with: {data: "${inputs.long}", model: %[3]s@1, columns: [id]}}
`, fileInput("short", short), fileInput("long", long), m.name, m.resources())
}

// deploy deploys a registered model, and sets c.gateway.
func (c *moduleCluster) deploy(ctx context.Context, m moduleModel) error {
	steps, err := c.run(ctx, moduleWorkflowHead+fmt.Sprintf("steps: {deploy: {operator: deploy, %swith: {model: %s@1}}}\n", m.resources(), m.name))
	if err != nil {
		return err
	}
	var endpoint string
	if err := readOutput(steps["deploy"], "endpoint", &endpoint); err != nil {
		return err
	}
	address, err := url.Parse(endpoint)
	if err != nil {
		return err
	}
	c.gateway = address.Host
	return nil
}

// predict runs predictWorkflow. It returns the CPU time that the long table takes beyond the short one, and the scores of the short one.
func (c *moduleCluster) predict(ctx context.Context, workflow string) (seconds float64, scores []float64, err error) {
	steps, err := c.run(ctx, workflow)
	if err != nil {
		return 0, nil, err
	}
	byStep, err := c.taskSeconds(ctx)
	if err != nil {
		return 0, nil, err
	}
	var file cas.File
	if err := readOutput(steps["short"], "table", &file); err != nil {
		return 0, nil, err
	}
	table, err := c.objects.Get(ctx, file.Digest, 64<<20)
	if err != nil {
		return 0, nil, err
	}
	scores, err = scoresOfTable(table)
	return byStep["long"] - byStep["short"], scores, err
}

// taskSeconds returns the CPU time of each step of the last run. A run ends before its last task, so it waits for the exits.
func (c *moduleCluster) taskSeconds(ctx context.Context) (map[string]float64, error) {
	ctx, cancel := context.WithTimeout(ctx, childGrace)
	defer cancel()
	for {
		response, err := c.api.GetRun(ctx, &weirv1.GetRunRequest{Run: strconv.Itoa(c.numRuns)})
		if err != nil {
			return nil, fmt.Errorf("wait for the CPU time of the tasks: %w", err)
		}
		byStep, isComplete := make(map[string]float64), true
		for _, step := range response.GetRun().GetSteps() {
			for _, task := range step.GetTasks() {
				byStep[step.GetName()] += task.GetExit().GetCpuSeconds()
				isComplete = isComplete && task.GetExit() != nil
			}
		}
		if isComplete {
			return byStep, nil
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// scoresOfTable returns the last number of each record.
func scoresOfTable(table []byte) (scores []float64, err error) {
	lines, err := csv.NewReader(bytes.NewReader(table)).ReadAll()
	if err != nil {
		return nil, err
	}
	for _, fields := range lines[min(1, len(lines)):] {
		var value any
		if err := json.Unmarshal([]byte(fields[len(fields)-1]), &value); err != nil {
			return nil, err
		}
		scores = append(scores, lastNumber(value))
	}
	return scores, nil
}

// lastNumber returns a number, the last one of a list, or the probability of the class 1. It returns NaN for anything else.
func lastNumber(value any) float64 {
	switch value := value.(type) {
	case float64:
		return value
	case map[string]any:
		return lastNumber(value["1"])
	case []any:
		if len(value) > 0 {
			return lastNumber(value[len(value)-1])
		}
	}
	return math.NaN()
}

// moduleClient sends the same request again and again, on one connection.
type moduleClient interface {
	send(ctx context.Context) error
	// scores returns the last value of the model's output for each record of the latest response.
	scores() ([]float64, error)
	Close() error
}

// moduleProtocols has the constructor of each protocol's client.
var moduleProtocols = map[string]func(gateway string, m moduleModel, records []moduleRecord) (moduleClient, error){
	"json": func(gateway string, m moduleModel, records []moduleRecord) (moduleClient, error) {
		body, err := m.jsonRequest(records)
		return &jsonClient{url: "http://" + gateway + "/v2/models/" + m.name + "/predict", output: m.output, body: body}, err
	},
	"grpc": func(gateway string, m moduleModel, records []moduleRecord) (moduleClient, error) {
		conn, err := grpc.NewClient(gateway, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
		return &grpcClient{ClientConn: conn, request: m.grpcRequest(records), numRecords: len(records)}, err
	},
}

type jsonClient struct {
	transport      http.Transport
	url, output    string
	body, response []byte
}

func (c *jsonClient) send(ctx context.Context) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url, bytes.NewReader(c.body))
	if err != nil {
		return err
	}
	request.Header.Set("Accept-Encoding", "identity")
	response, err := c.transport.RoundTrip(request)
	if err != nil {
		return err
	}
	c.response, err = io.ReadAll(response.Body)
	if err = errors.Join(err, response.Body.Close()); err == nil && response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", response.Status, c.response)
	}
	return err
}

func (c *jsonClient) scores() (scores []float64, err error) {
	var response struct{ Results []map[string]any }
	err = json.Unmarshal(c.response, &response)
	for _, result := range response.Results {
		scores = append(scores, lastNumber(result[c.output]))
	}
	return scores, err
}

func (c *jsonClient) Close() error {
	c.transport.CloseIdleConnections()
	return nil
}

type grpcClient struct {
	*grpc.ClientConn
	request    *inferencev2.ModelInferRequest
	response   *inferencev2.ModelInferResponse
	numRecords int
}

func (c *grpcClient) send(ctx context.Context) (err error) {
	c.response, err = inferencev2.NewGRPCInferenceServiceClient(c).ModelInfer(ctx, c.request)
	return err
}

func (c *grpcClient) scores() (scores []float64, err error) {
	raw := bytes.Join(c.response.GetRawOutputContents(), nil)
	if len(raw) == 0 || len(raw)%(4*c.numRecords) != 0 {
		return nil, fmt.Errorf("the output for %d records has %d bytes", c.numRecords, len(raw))
	}
	for width := len(raw) / c.numRecords; len(raw) > 0; raw = raw[width:] {
		scores = append(scores, float64(math.Float32frombits(binary.LittleEndian.Uint32(raw[width-4:]))))
	}
	return scores, nil
}

// servingCPU returns the CPU time of each serving process, with the programs that it has started.
func (c *moduleCluster) servingCPU() map[int]time.Duration {
	times := make(map[int]time.Duration)
	for _, pid := range processTree(c.dev.Process.Pid) {
		if subcommandOf(pid) == "serve" {
			for _, member := range processTree(pid) {
				times[pid] += cpuTimeOf(member)
			}
		}
	}
	return times
}

// requestSeconds sends requests for the duration of budget, and returns the mean CPU time of the process that has served them.
func (c *moduleCluster) requestSeconds(ctx context.Context, client moduleClient, budget time.Duration) (float64, error) {
	before, requests := c.servingCPU(), 0
	for end := time.Now().Add(budget); requests == 0 || time.Now().Before(end); requests++ {
		if err := client.send(ctx); err != nil {
			return 0, err
		}
	}
	var busiest time.Duration
	for pid, after := range c.servingCPU() {
		busiest = max(busiest, after-before[pid])
	}
	if busiest == 0 {
		return 0, errors.New("/proc reports no CPU time for the serving process")
	}
	return busiest.Seconds() / float64(requests), nil
}
