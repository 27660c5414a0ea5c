package e2e

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
)

const impressionsHeader = "user,item,click\n"

// impression returns request n as a CSV record. Its item is unique.
func impression(n int) string { return fmt.Sprintf("u%d,i%d,%d\n", n%7, n, n%3/2) }

// writeSpec writes a workflow with the given steps, and returns its path. data is the default of its input of that name.
func writeSpec(t *testing.T, name, steps string, data ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name+".yaml")
	spec := fmt.Sprintf("apiVersion: weir/v1\nkind: Workflow\nname: %s\nsteps: {%s}\n", name, steps)
	for _, path := range data {
		spec += fmt.Sprintf("inputs: {data: {type: file, default: %q}}", path)
	}
	if err := os.WriteFile(path, []byte(spec), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

func clickSteps(data string, follow bool) string {
	return fmt.Sprintf(`split: {operator: split, with: {data: %q, follow: %t, label: click, classes: ["0", "1"], categories: [user, item]}},
    train: {operator: train, restarts: 20, resources: {cpu: 0.1},
      with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 0.1}, replicas: 1, batch: 10}}`, data, follow)
}

// exportSpec writes a workflow that trains a model on the impressions in a directory, and exports it.
func exportSpec(t *testing.T, name, dir string) string {
	return writeSpec(t, name, clickSteps("${inputs.data}", false)+`, export: {operator: export, with: {model: "${steps.train.model}", name: `+name+`}}`, dir)
}

// compactingProducer writes files of 20 records, and then renames, compresses and compacts them.
type compactingProducer struct {
	t     *testing.T
	dir   string
	files []string // contents without the header
}

func (p *compactingProducer) put(name string, records ...string) {
	content := bytes.NewBufferString(impressionsHeader + strings.Join(records, ""))
	if strings.HasSuffix(name, ".gz") {
		plain := content.Bytes()
		content = new(bytes.Buffer)
		w := gzip.NewWriter(content)
		_, _ = w.Write(plain) // A buffer cannot fail.
		_ = w.Close()
	}
	p.must(os.WriteFile(filepath.Join(p.dir, ".next"), content.Bytes(), 0o644))
	p.must(os.Rename(filepath.Join(p.dir, ".next"), filepath.Join(p.dir, name)))
}

func (p *compactingProducer) must(err error) {
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *compactingProducer) add(records string) {
	n := len(p.files)
	path := func(i int, suffix string) string { return filepath.Join(p.dir, fmt.Sprint(i, suffix)) }
	p.files = append(p.files, records)
	p.put(fmt.Sprint(n, ".csv"), records)
	switch n % 4 {
	case 1:
		p.must(os.Rename(path(n-1, ".csv"), path(n-1, "-final.csv")))
	case 2:
		p.put(fmt.Sprint(n-1, ".csv.gz"), p.files[n-1])
		p.must(os.Remove(path(n-1, ".csv")))
	case 3:
		p.put(fmt.Sprint(n-3, "-compacted.csv"), p.files[n-3:n]...)
		for i, suffix := range []string{"-final.csv", ".csv.gz", ".csv"} {
			p.must(os.Remove(path(n-3+i, suffix)))
		}
	}
}

// decode runs a command, and decodes its JSON output.
func (c *cluster) decode(t *testing.T, value any, arguments ...string) {
	t.Helper()
	r := c.weir(t, append(arguments, "-o", "json")...)
	if err := json.Unmarshal([]byte(r.stdout), value); err != nil {
		t.Fatalf("weir %v: %v\n%s", arguments, err, r.stderr)
	}
}

// Requests are retried, an agent is paused for longer than a window, and agents, gateways and workers are killed. No label
// is wrong, and each record is trained on once or reported.
func TestClosedLoopAccountsForEveryRecord(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	const requests, conflictEvery = 1200, 25
	c := startDev(t, weirBinary(t), filepath.Join(t.TempDir(), "cluster"), []string{"--nodes", "2"})
	t.Cleanup(func() { c.close(t) })
	producer, batch := &compactingProducer{t: t, dir: t.TempDir()}, ""
	for n := range 20 {
		batch += impression(requests + n)
	}
	producer.add(batch)
	c.mustSucceed(t, exportSpec(t, "shop", producer.dir))
	var shown struct {
		Deployment struct{ Addresses []string }
		Labels     struct {
			Records      int `json:"records"`
			Lost         int `json:"lost_requests"`
			Conflicting  int `json:"conflicting_requests"`
			OpenRequests int `json:"open_requests"`
		}
	}
	c.weir(t, "deploy", "shop", "--replicas", "2", "--log", "1", "--labels", "{click: {window: 10s, otherwise: 0}}")
	files, labeled := c.startRun(t, writeSpec(t, "files", clickSteps(producer.dir, true))), c.startRun(t, writeSpec(t, "labeled", clickSteps("deployment:shop", true)))
	c.decode(t, &shown, "deployment", "show", "shop")

	var paused int
	for pid, line := range c.processes() {
		if strings.HasPrefix(line, c.binary+" agent ") {
			paused = pid
		}
	}
	faults := map[int]func(){
		100: func() { producer.must(syscall.Kill(paused, syscall.SIGSTOP)) }, 800: func() { producer.must(syscall.Kill(paused, syscall.SIGCONT)) },
		900: func() { c.kill(t, "gateway") }, 1000: func() { c.kill(t, "worker") }, 1150: func() { c.kill(t, "agent") },
	}
	post := func(gateway int, path, body string) {
		postJSON(t, "http://"+shown.Deployment.Addresses[gateway%2]+"/v2/models/shop/"+path, body)
	}
	pace := time.NewTicker(50 * time.Millisecond)
	defer pace.Stop()
	batch = ""
	for n := range requests {
		<-pace.C
		if faults[n] != nil {
			faults[n]()
		}
		const request = `{"id": "r%d", "records": [{"user": "u%d", "item": "i%d"}]}`
		if n%conflictEvery == 0 {
			post(n, "predict", fmt.Sprintf(request, n, n%7, -n-1))
		} else if n%10 == 1 {
			post(n+1, "predict", fmt.Sprintf(request, n, n%7, n))
		}
		post(n, "predict", fmt.Sprintf(request, n, n%7, n))
		if n%3 == 2 {
			post(n+1, "feedback", fmt.Sprintf(`{"id": "r%d", "values": {"click": 1}}`, n))
		}
		batch += impression(n)
		if n%20 == 19 {
			producer.add(batch)
			batch = ""
		}
	}

	for deadline := time.Now().Add(hang.Timeout); shown.Labels.Records+shown.Labels.Lost+shown.Labels.Conflicting < requests; time.Sleep(time.Second) {
		c.decode(t, &shown, "deployment", "show", "shop")
		if time.Now().After(deadline) {
			t.Fatalf("of %d requests: %+v", requests, shown.Labels)
		}
	}
	c.mustSucceed(t, writeSpec(t, "read", `read: {operator: sql, with: {tables: {t: "${inputs.data}"}, to: all.csv,
    query: "SELECT user, item, CAST(click AS INTEGER) AS click FROM t"}}`, "deployment:shop"))
	unseen := make(map[string]bool)
	for n := range requests {
		unseen[impression(n)] = n%conflictEvery != 0
	}
	var records int
	for record := range strings.Lines(strings.TrimPrefix(c.weir(t, "run", "fetch", "last", "read.table", "-").stdout, impressionsHeader)) {
		if !unseen[record] {
			t.Errorf("wrong or repeated record %q", record)
		}
		unseen[record], records = false, records+1
	}
	if l := shown.Labels; records != l.Records || records+l.Lost+l.Conflicting != requests || l.Conflicting != requests/conflictEvery {
		t.Errorf("%d requests, %d labeled records, and the counts %+v", requests, records, l)
	}
	for run, want := range map[uint64]int{files.Number: 20 * len(producer.files), labeled.Number: records} {
		var stream struct{ Records int }
		ended := c.weir(t, "run", "end", fmt.Sprint(run), "--watch")
		c.decode(t, &stream, "run", "segments", fmt.Sprint(run))
		if ended.code != 0 || stream.Records != want {
			t.Errorf("run %d trained on %d records, want %d\n%s%s", run, stream.Records, want, ended.stderr, c.weir(t, "run", "segments", fmt.Sprint(run)).stdout)
		}
	}
	t.Logf("%d requests: %+v; %d records in rewritten files", requests, shown.Labels, 20*len(producer.files))
}
