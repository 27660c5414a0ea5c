package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// resources returns the resources of the train step, as a YAML flow mapping.
func (j ClicksJob) resources() string {
	if j.ServerMemory == "auto" {
		return "{}"
	}
	return fmt.Sprintf("{memory: 1GiB, servers: {memory: %s}}", j.ServerMemory)
}

// The settings of the train step for each model. clicksfbgemm.py has the same DeepFM.
const (
	deepFMSettings = `from: clicks@latest or none, batch: 512, model: {factors: 16, layers: [{type: dense, units: 64}, {type: dense, units: 32}]},
		optimizer: {name: adam, learning_rate: 0.001}, table: {optimizer: {name: adagrad, learning_rate: 0.02}}`
	// The gradient is a mean over 4 × 4,096 records, so this beta equals 2 in FTRL on single records.
	logisticSettings = `batch: 4096, optimizer: {name: ftrl, learning_rate: 0.08, beta: 0.000122}`
)

// execution returns the settings of the train step that do not depend on the model.
func (j ClicksJob) execution() string {
	if j.Separate {
		return "order: " + j.Order + ", " + separateProcesses
	}
	return "order: " + j.Order
}

// settings describes the job in its rows.
func (j ClicksJob) settings() string {
	text := j.execution() + ", resources: " + j.resources()
	if j.isLogistic {
		return logisticSettings + ", " + text
	}
	return text
}

// workflow returns the job's workflow, with paths relative to the directory of writeClickLogs.
func (j ClicksJob) workflow() string {
	columns := clickColumns()
	categories := slices.Clone(columns[1:])
	for i, name := range categories[:numClickCounts] {
		categories[i] = "log(" + name + ")"
	}
	inputs, test := fileInput("days", "days"), fmt.Sprint("holdout: ", j.Holdout)
	if j.Holdout == 0 {
		inputs, test = inputs+", "+fileInput("test", "test.tsv"), `test: "${inputs.test}"`
	}
	if j.Downsample < 1 {
		test += fmt.Sprintf(`, downsample: {"0": %g}`, j.Downsample)
	}
	model := deepFMSettings
	if j.isLogistic {
		model = logisticSettings
	}
	lastScoring := "evaluate"
	if j.Compare {
		lastScoring = "compare"
	}
	steps := map[string]string{
		"split": fmt.Sprintf(`with: {data: "${inputs.days}", %s, label: click, header: [%s], categories: [%s]}`,
			test, strings.Join(columns, ", "), strings.Join(categories, ", ")),
		"train":    fmt.Sprintf(`resources: %s, with: {data: "${steps.split.train}", epochs: 1, %s, %s}`, j.resources(), j.execution(), model),
		"evaluate": `with: {data: "${steps.split.test}", model: "${steps.train.model}", importance: false}`,
		"compare":  `after: [evaluate], with: {data: "${steps.split.test}", model: "${steps.train.model}", against: clicks@latest or none}`,
		"export":   `after: [` + lastScoring + `], with: {model: "${steps.train.model}", name: clicks}`,
		"deploy":   `with: {model: "${steps.export.model}"}`,
	}
	if j.ignoresBaseline {
		steps["deploy"] = `with: {model: "${steps.export.model}", below_baseline: true}`
	}
	spec := fmt.Sprintf("apiVersion: weir/v1\nkind: Workflow\nname: clicks\nseed: %d\ninputs: {%s}\nsteps:\n", j.Seed, inputs)
	for _, name := range j.steps() {
		spec += fmt.Sprintf("  %s: {operator: %[1]s, %s}\n", name, strings.Join(strings.Fields(steps[name]), " "))
	}
	return spec
}

func (b *clicksBench) daysDir() string { return filepath.Dir(b.logs.days[0]) }

// weirSide returns a side that runs all rounds of a job on a new cluster of a binary.
func (b *clicksBench) weirSide(job ClicksJob, weir launcher, description string) *clicksSide {
	side := &clicksSide{job: job, description: description}
	if job.isLogistic {
		side.suffix, side.description = "/logistic", description+", logistic regression"
	}
	side.run = func(ctx context.Context) (rounds []roundCosts, err error) {
		home, added := filepath.Join(b.dir, "weir"), filepath.Join(b.daysDir(), filepath.Base(b.logs.nextDay))
		defer os.RemoveAll(home)
		defer os.Remove(added)
		var slow *slowBucket
		if job.Latency >= 0 {
			if slow, err = startSlowBucket(job.Latency); err != nil {
				return nil, err
			}
			defer func() { err = errors.Join(err, slow.stop()) }()
		}
		cluster, err := startPeerCluster(ctx, weir, home, slow, "--nodes", strconv.Itoa(job.Nodes))
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, cluster.stop()) }()
		for i, name := range job.rounds() {
			if i > 0 {
				if err := os.Link(b.logs.nextDay, added); err != nil {
					return nil, err
				}
			}
			costs, err := b.runRound(ctx, job, weir, cluster, i+1)
			if err != nil {
				return nil, fmt.Errorf("clicks/%s: %w", name, err)
			}
			rounds = append(rounds, costs)
		}
		return rounds, nil
	}
	return side
}

// runRound submits the workflow, which becomes the cluster's run of the given number, and measures it.
func (b *clicksBench) runRound(ctx context.Context, job ClicksJob, weir launcher, cluster *peerCluster, number int) (roundCosts, error) {
	path := filepath.Join(b.dir, "clicks.yaml")
	if err := os.WriteFile(path, []byte(job.workflow()), 0o600); err != nil {
		return nil, err
	}
	meter, err := startMeter(ctx, cluster)
	if err != nil {
		return nil, err
	}
	defer meter.stop()
	submit := cluster.client(ctx, weir, "submit", path) // Each release uploads the files with its own client.
	if _, err := outputOf(submit); err != nil {
		return nil, fmt.Errorf("weir submit: %w", err)
	}
	meter.clientCPU = submit.ProcessState.UserTime() + submit.ProcessState.SystemTime()

	ends := make(map[string]reading) // by phase
	mark := func(phase string, at time.Time) {
		if _, ok := ends[phase]; !ok {
			ends[phase] = meter.read(at)
		}
	}
	steps := make(map[string]*weirv1.Step)
	run, err := watchRun(ctx, cluster.api, strconv.Itoa(number), "clicks", func(update *weirv1.WatchRunResponse) bool {
		for _, step := range update.GetRun().GetSteps() {
			steps[step.GetName()] = step
			if step.GetEndedAt() != nil && step.GetName() != "deploy" {
				mark(step.GetName(), step.GetEndedAt().AsTime())
			}
		}
		if end, ok := ends["train"]; ok {
			mark(phaseFirstStep, end.at) // A short job ends before its first progress report.
		} else if slices.ContainsFunc(update.GetProgress(), func(p *weirv1.Progress) bool { return p.GetStep() == "train" && p.GetVersion() > 0 }) {
			mark(phaseFirstStep, time.Now())
		}
		return update.GetRun().GetEndedAt() != nil
	})
	if err != nil {
		return nil, err
	}
	if deploy := steps["deploy"]; deploy != nil {
		if err := predictClick(ctx, deploy); err != nil {
			return nil, fmt.Errorf("request a prediction: %w", err)
		}
		mark("deploy", time.Now())
	}
	ends[phaseSubmit] = reading{at: steps["split"].GetQueuedAt().AsTime(), cpu: meter.first.cpu + meter.clientCPU, cacheBytes: meter.first.cacheBytes}
	if err := errors.Join(meter.stop(), networkJob{}.checkTasks(run, ""), cluster.objects.ResolveRuns(ctx, []*weirv1.Run{run}, math.MaxInt32)); err != nil {
		return nil, err
	}
	usage, err := cluster.api.GetRunUsage(ctx, &weirv1.GetRunUsageRequest{Run: run.GetId(), Limit: 1000})
	if err != nil {
		return nil, err
	}
	return costsOfRound(meter, ends, append([]string{phaseSubmit}, job.steps()...), steps, usage.GetProcesses())
}

// costsOfRound returns the costs of consecutive phases, and of the phases that span several of them.
func costsOfRound(
	meter *clusterMeter, ends map[string]reading, phases []string, steps map[string]*weirv1.Step, processes []*weirv1.ProcessUsage,
) (roundCosts, error) {
	costs, previous := make(roundCosts), meter.first
	for i, phase := range phases {
		c := meter.between(previous, ends[phase])
		for _, p := range processes {
			if p.GetStep() == phase {
				c.TaskCPUSeconds += p.GetCpuSeconds()
			}
		}
		var err error
		switch phase {
		case "train":
			err = readOutput(steps[phase], outputDigest, &c.Digest)
			costs[phaseFirstStep] = meter.between(meter.first, ends[phaseFirstStep])
		case "evaluate":
			err = readOutput(steps[phase], "log_loss", &c.LogLoss)
		}
		if err != nil {
			return nil, err
		}
		costs[phase], previous = c, ends[phase]
		if phase == "evaluate" {
			costs[phaseModel] = costs.sum(phases[:i+1]...)
		}
	}
	costs[phaseTotal] = costs.sum(phases...)
	return costs, nil
}

// predictClick requests predictions until the version of a finished deploy step serves one.
func predictClick(ctx context.Context, deploy *weirv1.Step) error {
	var (
		endpoint string
		version  int
	)
	if err := errors.Join(readOutput(deploy, "endpoint", &endpoint), readOutput(deploy, "version", &version)); err != nil {
		return err
	}
	record := make(map[string]any)
	for i, name := range clickColumns()[1:] {
		record[name] = 1
		if i >= numClickCounts {
			record[name] = "0123abcd"
		}
	}
	body, _ := json.Marshal(record) // Its values always encode.
	base, _, _ := strings.Cut(endpoint, "/v2/")
	for {
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, base+"/v2/models/clicks/predict", bytes.NewReader(body))
		if err != nil {
			return err
		}
		response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
		if err != nil {
			return err
		}
		content, err := io.ReadAll(response.Body)
		if err = errors.Join(err, response.Body.Close()); err != nil {
			return err
		}
		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s", response.Status, content)
		}
		if response.Header.Get("Weir-Version") == strconv.Itoa(version) {
			return nil
		}
		time.Sleep(10 * time.Millisecond)
	}
}
