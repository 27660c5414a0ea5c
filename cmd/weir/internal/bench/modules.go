package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

const (
	// moduleTrainRecords gives eight training steps, and nearly every categorical value a row.
	moduleTrainRecords = 4096
	// moduleTolerance is the largest difference from the peer's prediction, relative to it if it exceeds 1.
	moduleTolerance = 1e-5
	// viaPredict stands for the predict step among the protocols.
	viaPredict = "predict"
)

// CPUTimes has the median CPU time of both sides of a row of Modules.
type CPUTimes struct {
	// Per is "request" or "record".
	Per              string  `json:"per"`
	WeirSeconds      float64 `json:"weir_seconds"`
	ReferenceSeconds float64 `json:"reference_seconds"`
}

// moduleCase is one way to run a model.
type moduleCase struct {
	name string
	// via is a key of moduleProtocols, or viaPredict.
	via string
	// records is the number of records that a measured time covers: those of a request, or 1.
	records int
	// withPeer and withEarlier are set if the row with that reference is selected.
	withPeer, withEarlier bool
}

// selectCases returns the cases of a model that have selected rows.
func (m moduleModel) selectCases(o Options) (cases []moduleCase) {
	add := func(name, via string, records int) {
		name = "modules/" + m.name + "/" + name
		c := moduleCase{name: name, via: via, records: records, withPeer: o.selects(name), withEarlier: o.Earlier != nil && o.selects(name+earlierSuffix)}
		if c.withPeer || c.withEarlier {
			cases = append(cases, c)
		}
	}
	for _, via := range []string{"json", "grpc"} {
		for _, records := range m.requestSizes {
			add(fmt.Sprint(via, "/", records), via, records)
		}
	}
	if m.tableRecords > 0 {
		add(viaPredict, viaPredict, 1)
	}
	return cases
}

type modulesBench struct {
	*suite
	dir      string
	peer     *runtimePeer
	peerName string
	// earlier is nil without Options.Earlier.
	current, earlier *moduleCluster
}

// Modules compares the CPU time of predictions with that of ONNX Runtime and of Options.Earlier. It fails if a prediction
// of this release differs from ONNX Runtime's. Progress goes to messages.
func Modules(ctx context.Context, o Options, messages io.Writer) (rows []Row, err error) {
	models := slices.DeleteFunc(moduleModels(), func(m moduleModel) bool { return len(m.selectCases(o)) == 0 })
	if len(models) == 0 {
		return nil, nil
	}
	if runtime.GOOS != "linux" {
		return nil, errors.New("benchmark: it reads CPU time from /proc; run it on Linux")
	}
	if err := checkModule(ctx, "torch onnx onnxruntime", "the benchmark of modules needs PyTorch and ONNX Runtime"); err != nil {
		return nil, err
	}
	b := &modulesBench{suite: newSuite(o)}
	if b.dir, err = os.MkdirTemp("", "weir-bench-"); err != nil {
		return nil, err
	}
	defer os.RemoveAll(b.dir)
	if err := os.CopyFS(b.path("code"), moduleScripts); err != nil {
		return nil, err
	}
	if b.peer, err = startRuntimePeer(ctx, b.path("code"), messages); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, b.peer.stop()) }()
	if b.current, err = b.startCluster(ctx, o.Weir, "current"); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, b.current.stop()) }()
	if o.Earlier != nil {
		if b.earlier, err = b.startCluster(ctx, o.Earlier.command, "earlier"); err != nil {
			return nil, fmt.Errorf("%s: %w", o.Earlier, err)
		}
		defer func() { err = errors.Join(err, b.earlier.stop()) }()
	}
	var version string
	if err := b.peer.call(&version, "version"); err != nil {
		return nil, err
	}
	b.peerName = "ONNX Runtime " + version + ", one thread"
	for _, m := range models {
		fmt.Fprintln(messages, "Preparing", m.name)
		if err := b.measureModel(ctx, m); err != nil {
			return nil, fmt.Errorf("modules/%s: %w", m.name, err)
		}
	}
	return b.rows, nil
}

func (b *modulesBench) path(name string) string { return filepath.Join(b.dir, name) }

func (b *modulesBench) startCluster(ctx context.Context, weir launcher, name string) (*moduleCluster, error) {
	cluster, err := startPeerCluster(ctx, weir, b.path(name), nil)
	return &moduleCluster{peerCluster: cluster, weir: weir, code: b.path("code")}, err
}

// budget returns how long one side runs for one measurement.
func (b *modulesBench) budget() time.Duration {
	return time.Duration(0.15 * b.options.Seconds * float64(time.Second))
}

// readyModel is a model that the peer has loaded and the clusters have registered.
type readyModel struct {
	moduleModel
	sample []moduleRecord
	// expected has the peer's score for each record of the sample.
	expected []float64
}

// measureModel adds the selected rows of a model.
func (b *modulesBench) measureModel(ctx context.Context, model moduleModel) error {
	cases, clusters := model.selectCases(b.options), []*moduleCluster{b.current}
	if slices.ContainsFunc(cases, func(c moduleCase) bool { return c.withEarlier }) {
		clusters = append(clusters, b.earlier)
	}
	each := func(f func(*moduleCluster) error) error {
		for _, cluster := range clusters {
			if err := f(cluster); err != nil {
				return b.blame(cluster, err)
			}
		}
		return nil
	}
	m := &readyModel{moduleModel: model, sample: model.sample()}
	if err := b.register(ctx, m, each); err != nil {
		return err
	}
	isServed := cases[0].via != viaPredict
	if isServed {
		if err := each(func(c *moduleCluster) error { return c.deploy(ctx, model) }); err != nil {
			return err
		}
	}
	for _, c := range cases {
		if err := b.measureCase(ctx, m, c); err != nil {
			return fmt.Errorf("%s: %w", strings.TrimPrefix(c.name, "modules/"+m.name+"/"), err)
		}
	}
	if !isServed {
		return nil
	}
	return each(func(c *moduleCluster) error {
		_, err := c.api.DeleteDeployment(ctx, &weirv1.DeleteDeploymentRequest{Name: m.name})
		return err
	})
}

// blame names the release in an error of the earlier cluster.
func (b *modulesBench) blame(cluster *moduleCluster, err error) error {
	if err != nil && cluster == b.earlier {
		return fmt.Errorf("%s: %w", b.options.Earlier, err)
	}
	return err
}

// register trains or imports a model on each cluster, loads it into the peer, and sets m.expected.
func (b *modulesBench) register(ctx context.Context, m *readyModel, each func(func(*moduleCluster) error) error) error {
	sample, folder := b.path(m.name+".json"), b.path(m.name)
	content, _ := json.Marshal(m.objects(m.sample, func(moduleColumn) bool { return true })) // Its values always encode.
	if err := os.WriteFile(sample, content, 0o600); err != nil {
		return err
	}
	if m.isImported() {
		if err := os.Mkdir(folder, 0o700); err != nil {
			return err
		}
		if err := b.peer.call(&m.expected, "create", m.class, sample, folder, m.output); err != nil {
			return err
		}
		push := []string{"model", "push", m.name, filepath.Join(folder, "model.onnx")}
		if len(m.columns) > 1 {
			push = append(push, "--columns", strings.Join(m.columnNames(), ","))
		}
		if m.output == "probabilities" {
			push = append(push, "--classes", "0,1")
		}
		return each(func(c *moduleCluster) error { return c.command(ctx, push...) })
	}
	table := b.path(m.name + "-train.csv")
	if err := m.writeTable(table, m.records(2, moduleTrainRecords), m.labels...); err != nil {
		return err
	}
	err := each(func(c *moduleCluster) error {
		_, err := c.run(ctx, m.trainWorkflow(table))
		return err
	})
	if err != nil {
		return err
	}
	if err := b.current.command(ctx, "model", "pull", m.name, folder); err != nil {
		return err
	}
	return b.peer.call(&m.expected, "load", m.class, sample, folder, m.output)
}

// weirMeasurement returns the CPU seconds that a cluster takes for the records of a case, and its scores for the first records of the sample.
type weirMeasurement func(*moduleCluster) (seconds float64, scores []float64, err error)

// requests measures a case of serving. The first request is the warm-up.
func (b *modulesBench) requests(ctx context.Context, m *readyModel, c moduleCase) weirMeasurement {
	return func(cluster *moduleCluster) (seconds float64, scores []float64, err error) {
		client, err := moduleProtocols[c.via](cluster.gateway, m.moduleModel, m.sample[:c.records])
		if err != nil {
			return 0, nil, err
		}
		defer client.Close()
		if err := client.send(ctx); err != nil {
			return 0, nil, err
		}
		if seconds, err = cluster.requestSeconds(ctx, client, b.budget()); err != nil {
			return 0, nil, err
		}
		scores, err = client.scores()
		return seconds, scores, err
	}
}

// predictSteps measures the predict step. Starting a task and loading the model take as long as thousands of records, so
// it subtracts the time for the sample from that for a long table, in which each record has its own user.
func (b *modulesBench) predictSteps(ctx context.Context, m *readyModel) (weirMeasurement, error) {
	short, long := b.path(m.name+"-short.csv"), b.path(m.name+"-long.csv")
	extra := max(int(float64(m.tableRecords)*b.options.Seconds/2), m.tableRecords/4)
	err := errors.Join(m.writeTable(short, slices.Values(m.sample), "id"), m.writeTable(long, m.records(3, len(m.sample)+extra), "id"))
	return func(cluster *moduleCluster) (float64, []float64, error) {
		seconds, scores, err := cluster.predict(ctx, m.predictWorkflow(short, long))
		if err == nil && seconds <= 0 {
			err = errors.New("the long table took no more CPU time than the short one; raise --seconds")
		}
		return seconds / float64(extra), scores, err
	}, err
}

// peerSeconds returns the peer's CPU time for the records of a case. For the predict step, it uses the better of two batch sizes.
func (b *modulesBench) peerSeconds(m *readyModel, c moduleCase) (float64, error) {
	batches := []int{c.records}
	if c.via == viaPredict {
		batches = slices.Compact([]int{32, len(m.sample)})
	}
	best := math.Inf(1)
	for _, batch := range batches {
		var seconds float64
		if err := b.peer.call(&seconds, "measure", batch, b.budget().Seconds()); err != nil {
			return 0, err
		}
		best = min(best, seconds*float64(c.records)/float64(batch))
	}
	return best, nil
}

// measureCase alternates between the sides of a case, and adds its rows.
func (b *modulesBench) measureCase(ctx context.Context, m *readyModel, c moduleCase) (err error) {
	measure, expected, per := b.requests(ctx, m, c), m.expected[:c.records], "request"
	if c.via == viaPredict {
		expected, per = m.expected, "record"
		if measure, err = b.predictSteps(ctx, m); err != nil {
			return err
		}
	}
	var ours, peers, earlier []float64
	for range b.options.runs() {
		seconds, scores, err := measure(b.current)
		if err != nil {
			return err
		}
		if err := checkScores(scores, expected); err != nil {
			return err
		}
		ours = append(ours, seconds)
		if c.withPeer {
			if seconds, err = b.peerSeconds(m, c); err != nil {
				return err
			}
			peers = append(peers, seconds)
		}
		if c.withEarlier {
			if seconds, _, err = measure(b.earlier); err != nil { // It has trained its own model, so its scores may differ.
				return b.blame(b.earlier, err)
			}
			earlier = append(earlier, seconds)
		}
	}
	if c.withPeer {
		b.addTimes(c.name, b.peerName, per, c.records, ours, peers)
	}
	if c.withEarlier {
		b.addTimes(c.name+earlierSuffix, b.options.Earlier.String(), per, c.records, ours, earlier)
	}
	return nil
}

// addTimes adds a row with the speeds that correspond to both sides' CPU times for some records.
func (b *modulesBench) addTimes(name, referenceName, per string, records int, ours, theirs []float64) {
	speeds := func(times []float64) []float64 { // one value per run, because a row reports their number
		return slices.Repeat([]float64{float64(records) / median(times)}, len(times))
	}
	times := &CPUTimes{Per: per, WeirSeconds: median(ours), ReferenceSeconds: median(theirs)}
	b.add(benchmark{name: name, unit: "records/s", clock: "processor", referenceName: referenceName, cpu: times}, speeds(ours), speeds(theirs))
}

// checkScores returns an error unless Weir's scores agree with the peer's.
func checkScores(scores, expected []float64) error {
	if len(scores) != len(expected) {
		return fmt.Errorf("got %d predictions for %d records", len(scores), len(expected))
	}
	for i, want := range expected {
		if !(math.Abs(scores[i]-want) <= moduleTolerance*max(math.Abs(want), 1)) {
			return fmt.Errorf("record %d: Weir predicts %g, but ONNX Runtime %g", i+1, scores[i], want)
		}
	}
	return nil
}
