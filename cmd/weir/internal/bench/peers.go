package bench

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// peerJob is a training job that Weir and a peer both run.
type peerJob struct {
	name   string
	data   *peerData
	peer   *peer
	epochs int
	// settings holds the train step's other settings, as the fields of a YAML flow mapping. PyTorch builds its model from them.
	settings string
}

var peerJobs = []peerJob{
	{"peers/flights/logistic", flightsData, vowpalWabbit, 1, `batch: 4096, order: file, optimizer: {name: ftrl, learning_rate: 0.3, beta: 0.001}`},
	{"peers/flights/batched", flightsData, pyTorch, 1, `batch: 4096, order: file, optimizer: {name: adagrad, learning_rate: 0.1}`},
	{"peers/flights/factors", flightsData, pyTorch, 1, `batch: 1024, order: file, optimizer: {name: adagrad, learning_rate: 0.1},
		model: {factors: 16}`},
	{"peers/flights/deep", flightsData, pyTorch, 1, `batch: 1024, order: file, optimizer: {name: adam, learning_rate: 0.001},
		table: {optimizer: {name: adagrad, learning_rate: 0.1}},
		model: {factors: 16, layers: [{type: dense, units: 64}, {type: dense, units: 32}]}`},
	{"peers/fashion/small", fashionData, pyTorch, 3, `batch: 32, optimizer: {name: momentum, learning_rate: 0.01},
		model: {layers: [{type: dense, units: 128}]}`},
	{"peers/fashion/wide", fashionData, pyTorch, 1, `batch: 128, optimizer: {name: momentum, learning_rate: 0.01},
		model: {layers: [{type: dense, units: 1024}, {type: dense, units: 1024}]}`},
	{"peers/fashion/convolution", fashionData, pyTorch, 1, `batch: 32, optimizer: {name: momentum, learning_rate: 0.01},
		model: {image: [28, 28], layers: [{type: conv2d, size: 3, units: 16}, {type: max_pool, size: 2},
		{type: conv2d, size: 3, units: 32}, {type: max_pool, size: 2}, {type: dense, units: 64}]}`},
}

// A long job has longFactor times the epochs of the job whose name it extends.
const (
	longSuffix = "/long"
	longFactor = 10
)

// allPeerJobs returns peerJobs, with the long version after each job whose peer is PyTorch.
func allPeerJobs() (jobs []peerJob) {
	for _, job := range peerJobs {
		jobs = append(jobs, job)
		if job.peer == pyTorch {
			job.name, job.epochs = job.name+longSuffix, job.epochs*longFactor
			jobs = append(jobs, job)
		}
	}
	return jobs
}

func (j peerJob) isLong() bool { return strings.HasSuffix(j.name, longSuffix) }

// peerLayout is a way to run a job's replicas and partitions in processes. It does not affect the model.
type peerLayout struct {
	// suffix follows the job's name in the names of rows.
	suffix string
	// settings are added to those of the train step. resources is a YAML flow mapping, or empty for the defaults.
	settings, resources string
}

var (
	defaultLayout = peerLayout{settings: "replicas: 2, partitions: 2"}
	// The small requests let the four processes fit on two cores.
	separateLayout = peerLayout{"/separate", defaultLayout.settings + ", " + separateProcesses, "{cpu: 0.25, memory: 512MiB}"}
)

// separateProcesses are the settings of a train step that keeps its parameter servers in their own processes.
const separateProcesses = "workers: 2, servers: 2"

func (l peerLayout) String() string {
	if l.resources == "" {
		return l.settings
	}
	return l.settings + ", resources: " + l.resources
}

// layouts returns the layouts in which the job has rows.
func (j peerJob) layouts() []peerLayout {
	if j.peer != pyTorch || j.isLong() {
		return []peerLayout{defaultLayout}
	}
	return []peerLayout{defaultLayout, separateLayout}
}

// warmUpJob is a short job whose only purpose is to fill the node's cache of decoded data.
var warmUpJob = peerJob{epochs: 1, settings: `batch: 4096, order: file, optimizer: {name: sgd, learning_rate: 0.01}`}

// Comparison shows that Weir and a peer did the same training job.
type Comparison struct {
	// Data names the dataset. It starts with "generated" unless the real files were used.
	Data string `json:"data"`
	// Digest is the digest of Weir's model.
	Digest string         `json:"digest"`
	Weir   TrainingResult `json:"weir"`
	Peer   TrainingResult `json:"peer"`
}

// TrainingResult is the duration of a training job, and the quality of its model on the test set.
type TrainingResult struct {
	Seconds  float64 `json:"seconds"`
	LogLoss  float64 `json:"log_loss"`
	Accuracy float64 `json:"accuracy"`
}

// Peers compares the whole train step on a development cluster with the training loop of Vowpal Wabbit or PyTorch.
// examples is the directory into whose subdirectories the examples' fetch.sh has downloaded the data. Peers generates
// data that is not there, skips the jobs of a peer that is not installed, and writes the remedy for both to warnings.
//
// Options.Seconds only scales generated data down.
func Peers(ctx context.Context, o Options, examples string, warnings io.Writer) (rows []Row, err error) {
	p := &peerBench{suite: newSuite(o), examples: examples, warnings: warnings}
	jobs, err := p.selectJobs(ctx)
	if len(jobs) == 0 {
		return nil, err
	}
	if err != nil {
		fmt.Fprintln(warnings, "Skipping rows:", err)
	}
	if p.dir, err = os.MkdirTemp("", "weir-bench-"); err != nil {
		return nil, err
	}
	defer os.RemoveAll(p.dir)

	if p.current, err = startPeerCluster(ctx, o.Weir, filepath.Join(p.dir, "current"), nil); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, p.current.stop()) }()
	if o.Earlier != nil {
		if p.earlier, err = startPeerCluster(ctx, o.Earlier.command, filepath.Join(p.dir, "earlier"), nil); err != nil {
			return nil, fmt.Errorf("%s: %w", o.Earlier, err)
		}
		defer func() { err = errors.Join(err, p.earlier.stop()) }()
	}

	var data preparedData
	for i, job := range jobs {
		fmt.Fprintf(warnings, "Training %s %d times on each side, which can take several minutes\n", job.name, o.runs())
		if i == 0 || job.data != jobs[i-1].data {
			if data, err = p.prepare(ctx, job.data); err != nil {
				return nil, fmt.Errorf("%s: prepare the data: %w", job.name, err)
			}
		}
		if err := p.compare(ctx, job, data); err != nil {
			return nil, fmt.Errorf("%s: %w", job.name, err)
		}
	}
	return p.rows, nil
}

type peerBench struct {
	*suite
	examples, dir string
	warnings      io.Writer
	// earlier is nil without Options.Earlier.
	current, earlier *peerCluster
}

// peerCluster is the development cluster of one release.
type peerCluster struct {
	dir     string
	api     weirv1.ControlClient
	store   blob.Store
	slow    *slowBucket // nil if the store is a directory
	objects cas.Store
	// dev is the running 'weir dev'. Its environment names the cluster's context file.
	dev  *exec.Cmd
	stop func() error
}

// startPeerCluster creates dir, and starts a cluster in it. Its store is slow, or a directory if that is nil. flags are added
// to those of 'weir dev'.
func startPeerCluster(ctx context.Context, weir launcher, dir string, slow *slowBucket, flags ...string) (*peerCluster, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	contextPath, storage := filepath.Join(dir, "context.json"), blob.DirectoryURL(filepath.Join(dir, "store"))
	ownStorage := storage
	if slow != nil {
		storage, ownStorage = slow.url, slow.ownURL
	}
	store, err := bucket.Open(ctx, ownStorage)
	if err != nil {
		return nil, err
	}
	dev := weir(ctx, append([]string{"dev", "--port", "0", "--serve-port", "0", "--dir", filepath.Join(dir, "cluster"), "--storage", storage}, flags...)...)
	dev.Env = append(daemonEnvironment(os.Environ(), dir, rand.Text()), "WEIR_CONTEXT="+contextPath)
	stopDaemons, err := startCluster(dev)
	if err != nil {
		return nil, errors.Join(err, store.Close())
	}
	api, err := connect(contextPath)
	if err != nil {
		return nil, errors.Join(err, stopDaemons(), store.Close())
	}
	stop := func() error { return errors.Join(api.Close(), stopDaemons(), store.Close()) }
	return &peerCluster{dir: dir, api: api.Control(), store: store, slow: slow, objects: cas.New(store), dev: dev, stop: stop}, nil
}

// selectJobs returns the selected jobs whose peers are installed, and an error that names the missing peers.
func (p *peerBench) selectJobs(ctx context.Context) (jobs []peerJob, missing error) {
	checked := make(map[*peer]error)
	for _, job := range allPeerJobs() {
		if len(p.selectLayouts(job)) == 0 {
			continue
		}
		if _, ok := checked[job.peer]; !ok {
			checked[job.peer] = checkModule(ctx, job.peer.module, "the comparison with "+job.peer.name+" needs its Python package")
			missing = errors.Join(missing, checked[job.peer])
		}
		if checked[job.peer] == nil {
			jobs = append(jobs, job)
		}
	}
	return jobs, missing
}

// layoutRuns collects the runs of a job in one layout.
type layoutRuns struct {
	layout peerLayout
	// withPeer and withEarlier are set if the row with that reference is selected.
	withPeer, withEarlier bool
	current, earlier      weirRuns
}

// selectLayouts returns the layouts in which a job has selected rows. A long job takes minutes, so only the strings
// of Options.Only that contain "long" select it.
func (p *peerBench) selectLayouts(job peerJob) (selected []*layoutRuns) {
	selects := func(row string) bool {
		return slices.ContainsFunc(strings.Split(p.options.Only, ","), func(part string) bool {
			return strings.Contains(row, part) && (!job.isLong() || strings.Contains(part, "long"))
		})
	}
	for _, layout := range job.layouts() {
		row := job.name + layout.suffix
		runs := &layoutRuns{layout: layout, withPeer: selects(row), withEarlier: p.options.Earlier != nil && selects(row+earlierSuffix)}
		if runs.withPeer || runs.withEarlier {
			selected = append(selected, runs)
		}
	}
	return selected
}

// weirRuns collects the runs of one job in one layout on one cluster.
type weirRuns struct {
	results []TrainingResult
	// config has the compiled settings of the train step.
	digest, config string
}

// train runs a job once more, and adds its result to runs.
func (c *peerCluster) train(ctx context.Context, job peerJob, layout peerLayout, data preparedData, runs *weirRuns) error {
	steps, err := c.runWorkflow(ctx, data.source.workflow(job, layout))
	if err != nil {
		return err
	}
	train, evaluate, previous := steps["train"], steps["evaluate"], runs.digest
	result := TrainingResult{Seconds: train.GetEndedAt().AsTime().Sub(train.GetQueuedAt().AsTime()).Seconds()}
	err = errors.Join(readOutput(train, outputDigest, &runs.digest),
		readOutput(evaluate, "log_loss", &result.LogLoss), readOutput(evaluate, "accuracy", &result.Accuracy))
	if err != nil {
		return err
	}
	if cmp.Or(previous, runs.digest) != runs.digest {
		return fmt.Errorf("determinism violated: the model digest is %s in one run, but %s in the next", previous, runs.digest)
	}
	runs.results = append(runs.results, result)
	runs.config = train.GetConfig()
	return nil
}

// trainLayouts runs a job once more in each layout, on each release that its rows need.
func (p *peerBench) trainLayouts(ctx context.Context, job peerJob, data preparedData, layouts []*layoutRuns) error {
	for _, runs := range layouts {
		if err := p.current.train(ctx, job, runs.layout, data, &runs.current); err != nil {
			return err
		}
		if first := layouts[0]; runs.current.digest != first.current.digest {
			return fmt.Errorf("determinism violated: the model digest is %s with %s, but %s with %s",
				first.current.digest, first.layout.settings, runs.current.digest, runs.layout.settings)
		}
		if runs.withEarlier {
			if err := p.earlier.train(ctx, job, runs.layout, data, &runs.earlier); err != nil {
				return fmt.Errorf("%s: %w", p.options.Earlier, err)
			}
		}
	}
	return nil
}

// compare alternates between Weir, its earlier release and the peer, and adds the job's rows. All layouts share the peer's runs.
func (p *peerBench) compare(ctx context.Context, job peerJob, data preparedData) (err error) {
	var (
		theirs    []TrainingResult
		reference peerResult
	)
	peerName := job.peer.name
	if job.peer == pyTorch {
		if err := p.describeTorch(ctx); err != nil {
			return err
		}
		peerName += " " + p.torchBuild + ";"
	}
	layouts := p.selectLayouts(job)
	for range p.options.runs() {
		if err := p.trainLayouts(ctx, job, data, layouts); err != nil {
			return err
		}
		if slices.ContainsFunc(layouts, func(runs *layoutRuns) bool { return runs.withPeer }) {
			if reference, err = job.peer.train(ctx, data, layouts[0].current.config, reference.Variant); err != nil {
				return err
			}
			theirs = append(theirs, reference.TrainingResult)
		}
	}
	speeds := func(results []TrainingResult) (values []float64) {
		for _, r := range results {
			values = append(values, float64(data.records*job.epochs)/1e3/r.Seconds)
		}
		return values
	}
	for _, runs := range layouts {
		add := func(suffix, referenceName string, others []TrainingResult) {
			ours := runs.current
			p.add(benchmark{
				name: job.name + runs.layout.suffix + suffix, unit: "krecords/s", clock: "wall", referenceName: referenceName, settings: runs.layout.String(),
				comparison: &Comparison{Data: data.source.name, Digest: ours.digest, Weir: medianRun(ours.results), Peer: medianRun(others)},
			}, speeds(ours.results), speeds(others))
		}
		if runs.withPeer {
			add("", peerName+" "+reference.Description, theirs)
		}
		if runs.withEarlier {
			add(earlierSuffix, p.options.Earlier.String(), runs.earlier.results)
		}
	}
	return nil
}

// medianRun returns the result with the median duration.
func medianRun(results []TrainingResult) TrainingResult {
	return slices.SortedFunc(slices.Values(results), func(a, b TrainingResult) int { return cmp.Compare(a.Seconds, b.Seconds) })[len(results)/2]
}

// workflow returns a workflow that trains a job in a layout. Only its train step bypasses the step cache.
func (s dataSource) workflow(job peerJob, layout peerLayout) string {
	return fmt.Sprintf(`apiVersion: weir/v1
kind: Workflow
name: peers
seed: 1
inputs: {%s}
steps:
  split:
    operator: split
    with: {data: "${inputs.data}", %s}
  train:
    operator: train
    cache: false
    resources: %s
    with: {data: "${steps.split.train}", %s, epochs: %d, %s}
  evaluate:
    operator: evaluate
    with: {data: "${steps.split.test}", model: "${steps.train.model}", importance: false}
`, s.inputs, s.split, cmp.Or(layout.resources, "{}"), layout.settings, job.epochs, strings.Join(strings.Fields(job.settings), " "))
}

// runWorkflow runs a workflow on the cluster, and returns the finished steps by name.
func (c *peerCluster) runWorkflow(ctx context.Context, workflow string) (map[string]*weirv1.Step, error) {
	path := filepath.Join(c.dir, "peers.yaml")
	if err := os.WriteFile(path, []byte(workflow), 0o600); err != nil {
		return nil, err
	}
	submission, err := client.Prepare(ctx, path, nil)
	if err != nil {
		return nil, err
	}
	run, err := submitAndWatch(ctx, c.api, submission.Request, func(update *weirv1.WatchRunResponse) bool { return update.GetRun().GetEndedAt() != nil })
	if err != nil {
		return nil, err
	}
	return c.stepsOf(ctx, run)
}

// client returns a command of a release's client for the cluster.
func (c *peerCluster) client(ctx context.Context, weir launcher, arguments ...string) *exec.Cmd {
	command := weir(ctx, arguments...)
	command.Env = slices.Concat(c.dev.Env, []string{"WEIR_TOKEN="}) // The context file has the token.
	return command
}

// stepsOf returns the steps of a finished run by name.
func (c *peerCluster) stepsOf(ctx context.Context, run *weirv1.Run) (map[string]*weirv1.Step, error) {
	if err := c.objects.ResolveRuns(ctx, []*weirv1.Run{run}, math.MaxInt32); err != nil { // Large outputs are in the blob store.
		return nil, err
	}
	steps := make(map[string]*weirv1.Step)
	for _, step := range run.GetSteps() {
		steps[step.GetName()] = step
	}
	return steps, networkJob{}.checkTasks(run, "")
}

// readOutput decodes an output of a finished step.
func readOutput(step *weirv1.Step, name string, value any) error {
	if err := json.Unmarshal([]byte(step.GetOutputs()[name]), value); err != nil {
		return fmt.Errorf("output %s of step %s: %w", name, step.GetName(), err)
	}
	return nil
}
