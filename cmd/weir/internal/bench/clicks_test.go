package bench

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/internal/blob"
)

func smallClicksJob() ClicksJob {
	return ClicksJob{
		Records: 1000, Days: 3, Seed: 1, Order: "file", Until: "deploy", NextDay: 0.005, Downsample: 1, Latency: -1, Nodes: 1,
		ServerMemory: "1GiB", Peers: []string{"fbgemm", "vw"},
	}
}

func TestClickLogsAreSeededAndHaveCriteosLayout(t *testing.T) {
	generate := func(seed uint64) (text string) {
		job := smallClicksJob()
		job.Seed = seed
		logs, err := writeClickLogs(t.Context(), t.TempDir(), job)
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range append(logs.days, logs.nextDay, logs.test) {
			content, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			text += string(content)
		}
		return text
	}
	text := generate(1)
	if text != generate(1) || text == generate(2) {
		t.Error("the logs must depend on the seed, and on nothing else")
	}
	layout, distinct := regexp.MustCompile(`^[01](\t\d*){13}(\t([0-9a-f]{8})?){26}\n$`), make(map[string]bool)
	for line := range strings.Lines(text) {
		if !layout.MatchString(line) {
			t.Fatalf("malformed line %q", line)
		}
		distinct[line] = true
	}
	if want := 1000 + 5 + 142; len(distinct) != want || !strings.Contains(text, "\t\t") {
		t.Errorf("%d distinct records, want %d, some with missing values", len(distinct), want)
	}
}

func TestClickWorkflowsAreValid(t *testing.T) {
	dir, plain, other := t.TempDir(), smallClicksJob(), smallClicksJob()
	other.Order, other.Holdout, other.ServerMemory, other.Separate = "shuffled", 0.1, "auto", true
	other.Compare, other.Downsample = true, 0.1
	if _, err := writeClickLogs(t.Context(), dir, plain); err != nil {
		t.Fatal(err)
	}
	for _, job := range []ClicksJob{plain, other, plain.logistic(), other.logistic()} {
		for i, until := range job.steps() {
			job.Until = until
			if i > 0 && strings.Contains(job.workflow(), "workers:") != job.Separate {
				t.Errorf("%+v: only a separate job may set the number of workers:\n%s", job, job.workflow())
			}
			path := filepath.Join(dir, "clicks.yaml")
			if err := os.WriteFile(path, []byte(job.workflow()), 0o600); err != nil {
				t.Fatal(err)
			}
			if submission, err := client.Prepare(t.Context(), path, nil); err != nil || len(submission.Workflow.Steps()) != i+1 {
				t.Errorf("%+v: want %d steps and no error, got %v", job, i+1, err)
			}
		}
	}
}

func TestMissingClickPeersAreSkippedWithTheirInstallCommands(t *testing.T) {
	t.Setenv("WEIR_PYTHON", "false")
	var messages strings.Builder
	b := &clicksBench{suite: newSuite(quickOptions("")), job: smallClicksJob()}
	if got := b.comparisons(t.Context(), &messages); len(got) != 1 || len(got[0].references) != 0 {
		t.Errorf("got %+v, want one job without references", got)
	}
	for _, want := range []string{"pip install fbgemm-gpu-cpu", "pip install vowpalwabbit"} {
		if !strings.Contains(messages.String(), want) {
			t.Errorf("got %q, want %s", messages.String(), want)
		}
	}
	if _, err := Clicks(t.Context(), quickOptions(""), ClicksJob{}, io.Discard); err == nil || !strings.Contains(err.Error(), "--records") {
		t.Errorf("an empty job: got %v, want an error about --records", err)
	}
}

func TestClickSidesAreComparedWithTheSameModel(t *testing.T) {
	t.Setenv("WEIR_PYTHON", "true") // All peers appear to be installed.
	for only, want := range map[string]string{
		"":         "DeepFM until deploy: /earlier /fbgemm; logistic until evaluate: /logistic/earlier /vw; ",
		"model/vw": "logistic until evaluate: /vw; ",
		"next-day": "DeepFM until deploy: /earlier /fbgemm; ",
	} {
		options := quickOptions(only)
		options.Earlier = new(Release)
		b, got := &clicksBench{suite: newSuite(options), job: smallClicksJob()}, ""
		for _, c := range b.comparisons(t.Context(), io.Discard) {
			model := "logistic"
			if strings.Contains(c.own.job.workflow(), "factors:") {
				model = "DeepFM"
			}
			got += model + " until " + c.own.job.Until + ":"
			for _, side := range c.references {
				got += " " + side.suffix
			}
			got += "; "
		}
		if got != want {
			t.Errorf("--only %q: got %q, want %q", only, got, want)
		}
	}
}

func TestClickRowsCompareTheSpeedsOfMedianRuns(t *testing.T) {
	b := &clicksBench{suite: newSuite(quickOptions("first/")), job: smallClicksJob()}
	own, peer := &clicksSide{job: b.job}, &clicksSide{suffix: "/vw", description: "a peer"}
	for _, seconds := range []float64{9, 1, 2} {
		own.runs = append(own.runs, []roundCosts{{"split": {Seconds: seconds}, "export": {Seconds: 1}}, nil})
		peer.runs = append(peer.runs, []roundCosts{{"split": {Seconds: 4 * seconds}}, nil})
	}
	b.addRows(own, peer)
	check(t, b.rows, nil, 1)
	if row := b.rows[0]; row.Name != "clicks/first/split/vw" || row.Ratio != 4 || row.Costs.Weir.Seconds != 2 {
		t.Errorf("got %+v, want the ratio 4 for a split of 2 seconds", row)
	}
}

func TestPeersAreCreditedWithTheirFastestWayToAModel(t *testing.T) {
	for streamed, want := range map[float64]float64{0: 7, 5: 6, 9: 7} {
		costs := roundCosts{"split": {Seconds: 2}, "train": {Seconds: 4}, "evaluate": {Seconds: 1}}
		if streamed > 0 {
			costs[phaseStreamed] = Cost{Seconds: streamed}
		}
		if got := costs.fastestModel().Seconds; got != want {
			t.Errorf("streamed in %g s: got %g s, want %g", streamed, got, want)
		}
	}
}

func TestStoredBytesCountInThePhaseThatWroteThem(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	m := clusterMeter{cluster: new(peerCluster), objects: map[string]blob.Object{
		"before": {Bytes: 1, Modified: at(10)}, "within": {Bytes: 2, Modified: at(20)}, "after": {Bytes: 4, Modified: at(21)},
	}}
	got := m.between(reading{at(10), time.Second, 5}, reading{at(20), 4 * time.Second, 7})
	if want := (Cost{Seconds: 10, CPUSeconds: 3, StoredBytes: 2, CacheBytes: 7}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestSerialTimeAndRequestsCountInTheirPhase(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	slow := &slowBucket{requests: []period{{at(12), at(14)}, {at(9), at(11)}, {at(11), at(13)}, {at(18), at(19)}, {at(20), at(22)}}}
	m := clusterMeter{cluster: &peerCluster{slow: slow}, samples: []reading{
		{at: at(8)},
		{at: at(12), cpu: 4 * time.Second},
		{at: at(17), cpu: 14 * time.Second},
		{at: at(22), cpu: 15 * time.Second},
		{at: at(25), cpu: 15 * time.Second},
	}}
	got := m.between(reading{at: at(10)}, reading{at: at(20)})
	if want := (StoreLoad{Requests: 3, RequestSeconds: 5, BusySeconds: 4}); got.StoreLoad != want || got.SerialSeconds != 2+3 {
		t.Errorf("got %+v, want %+v and 5 serial seconds", got, want)
	}
}
