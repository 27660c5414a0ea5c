package e2e

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob/bucket"
)

const (
	lakeFiles = 60
	lakeSpec  = workflowHead + `inputs: {data: {type: file}, to: {type: string, default: scores.parquet}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: churn, ignore: [id]}}
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, learning_rate: 0.1}, epochs: 2, workers: 2, replicas: 2}}
  score: {operator: predict, with: {data: "${inputs.data}", model: "${steps.train.model}", columns: [id], to: "${inputs.to}"}}
`
)

// writeLake stores a table of small Parquet files without extensions, as Athena writes it, and returns its URL.
func writeLake(t *testing.T, p *faultProxy) string {
	t.Helper()
	store, err := bucket.Open(t.Context(), p.bucketURL("lake"))
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	r := rand.New(rand.NewPCG(1, 1))
	fields := []dataloader.Field{dataloader.FieldOf("id", []string{"1"}), dataloader.FieldOf("x", []string{"0.5"}), dataloader.FieldOf("churn", []string{"1"})}
	for i := range lakeFiles {
		e, err := dataloader.NewEncoder("a.parquet", fields, dataloader.Source{}.Markers())
		for id := 0; id < 200 && err == nil; id++ {
			x := r.NormFloat64()
			err = e.Add([]string{fmt.Sprint(200*i + id), fmt.Sprintf("%.3f", x), map[bool]string{true: "1", false: "0"}[x > r.NormFloat64()]})
		}
		if err != nil {
			t.Fatal(err)
		}
		section, sectionErr := e.Section()
		end, endErr := e.End()
		if err := cmp.Or(sectionErr, endErr, store.Put(t.Context(), fmt.Sprintf("%06d_0", i), append(section, end...))); err != nil {
			t.Fatal(err)
		}
	}
	return p.bucketURL("lake/")
}

// Every process gets its credentials from a provider, as with a role.
func TestTableInABucketCostsFewRequests(t *testing.T) {
	var requests, fetches, writes atomic.Int64
	p := startFaultProxy(t, startS3(t), func(r *http.Request) s3Fault {
		isResult := strings.Contains(r.URL.String(), "scores")
		if isResult || (r.Method != http.MethodPut && strings.Contains(r.URL.String(), "lake")) {
			requests.Add(1)
		}
		if isResult && r.Method == http.MethodPut {
			writes.Add(1)
		}
		return noFault
	})
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fetches.Add(1)
		fmt.Fprint(w, `{"AccessKeyId": "weir", "SecretAccessKey": "0123456789", "Expiration": "2100-01-01T00:00:00Z"}`)
	}))
	defer provider.Close()
	data, spec := writeLake(t, p), writeTestFile(t, filepath.Join(t.TempDir(), "lake.yaml"), lakeSpec)
	c := newCluster(t, "WEIR_DEV_STORAGE="+p.bucketURL("cluster"), "AWS_CONTAINER_CREDENTIALS_FULL_URI="+provider.URL, "AWS_EC2_METADATA_DISABLED=true")
	var records int
	c.mustSucceed(t, spec, "-p", "data="+data, "-p", "to="+p.bucketURL("out/scores.parquet")).step(t, "score").output(t, "records", &records)

	const processes = 12 // 'weir dev', three coordinators, the agent, its gateway, the client, split, two workers, a server and predict
	t.Logf("%.1f requests per file; %d fetches of credentials", float64(requests.Load())/lakeFiles, fetches.Load())
	if records != 200*lakeFiles || requests.Load() > 10*lakeFiles || fetches.Load() > processes {
		t.Errorf("%d records cost %d requests and %d fetches of credentials", records, requests.Load(), fetches.Load())
	}
	if p.object(t, "out/scores.parquet") != c.weir(t, "run", "fetch", "last", "score.table", "-").stdout {
		t.Error("the object differs from the step's output")
	}
	if r := c.weir(t, "run", "fork", "last", "--at", "1", "--set", "train.epochs=3", "--watch"); r.code != 0 || writes.Load() != 1 {
		t.Errorf("%d writes after a fork without --publish: %+v", writes.Load(), r)
	}
}

// The outage begins when a worker first reads the training data, so it also hits processes that are starting.
func TestBucketOutageKillsNoWorker(t *testing.T) {
	var isTraining atomic.Bool
	var outageEnd time.Time
	p := startFaultProxy(t, startS3(t), func(r *http.Request) s3Fault {
		isData := r.Method == http.MethodGet && strings.Contains(r.URL.Path, "digits.csv")
		if isData && isTraining.Load() && outageEnd.IsZero() {
			outageEnd = time.Now().Add(30 * time.Second)
		}
		if time.Now().Before(outageEnd) {
			return slowDown
		}
		if strings.Contains(r.URL.Path, "/split/") { // The log of the split is written.
			isTraining.Store(true)
		}
		return noFault
	})
	want := referenceResult(t)
	c := newCluster(t, append([]string{"WEIR_DEV_STORAGE=" + p.bucketURL("cluster")}, s3Environment...)...)
	record := c.mustSucceed(t, trainSpec, "-p", "data="+p.upload(t, filepath.Join("..", "..", "examples", "digits", "digits.csv.gz")))
	got, restarts := resultOf(t, c, record)
	p.mu.Lock()
	if outageEnd.IsZero() || got != want || restarts > 0 || record.step(t, "train").Attempt != 1 {
		t.Errorf("with an outage until %v: %+v after %d restarts, want %+v without any", outageEnd, got, restarts, want)
	}
	p.mu.Unlock()
}
