//go:build linux

package hosts

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/internal/text/apijson"
)

const advisedWorkflow = `{apiVersion: weir/v1, kind: Workflow, name: advised, inputs: {data: {type: file, default: %q}}, steps: {
  split: {operator: split, with: {data: "${inputs.data}", label: label}},
  train: {operator: train, resources: {cpu: %d, memory: 256MiB, servers: {cpu: 0.5}}, with: {data: "${steps.split.train}",
    optimizer: {name: sgd, rate: 0.0001}, partitions: 8, batch: 1, epochs: 10000, checkpoint_every: 1000000, %s}}}}`

// profileWith trains with the given settings, and returns the profile of the first seconds.
func (c *profiledCluster) profileWith(settings map[string]string) *weirv1.GetProfileResponse {
	const minSteps, minSeconds = 10, 4
	data, err := filepath.Abs("../../examples/digits/digits.csv.gz")
	if err != nil {
		c.t.Fatal(err)
	}
	cpus := 2 // so that each node runs one worker
	if settings["replicas"] == "5" {
		cpus = 1
	}
	var fields []string
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		if settings[name] != "" {
			fields = append(fields, name+": "+settings[name])
		}
	}
	if _, err := c.laptop.run("run", "cancel", "last"); err == nil { // The processes of the last job would affect the placement.
		await(c.t, "the end of the last job", c.daemons, func() bool {
			return !slices.ContainsFunc(c.step().Tasks, func(task *weirv1.Task) bool { return task.EndedAt == nil })
		})
	}
	c.laptop.write("advised.yaml", fmt.Sprintf(advisedWorkflow, data, cpus, strings.Join(fields, ", ")))
	c.start("advised.yaml")
	p := new(weirv1.GetProfileResponse)
	await(c.t, "a profile", c.daemons, func() bool {
		time.Sleep(time.Second) // Processes report once a second, and each query takes CPU time from them.
		p.Reset()
		if err := apijson.Read(c.query("run", "profile"), p); err != nil {
			c.t.Fatal(err)
		}
		return p.Verdict != nil && p.Processes[0].Steps >= minSteps && float64(p.Processes[0].Steps)*p.Verdict.StepSeconds >= minSeconds
	})
	c.laptop.mustRun("run", "profile")
	return p
}

// TestAdviceHelps plants bottlenecks, checks the profile's advice, and logs the gain of following it beside the prediction.
// Links and sleeping models set the pace.
func TestAdviceHelps(t *testing.T) {
	soak.Only(t)
	const ms = time.Millisecond
	dense := func(units int) string {
		return "{layers: [" + strings.Repeat(fmt.Sprintf("{type: dense, units: %d}, ", units), 4) + "]}"
	}
	type settings = map[string]string
	c := newProfiledCluster(t, 4, "3")
	c.laptop.write("slow.py", edit.First(sleeperScript, "delay = [0.01]", "delay = [0.1]"))
	for _, b := range []struct {
		name, cause string
		rate        int
		roundTrip   time.Duration
		settings    settings
		advised     []string // the settings, by name
	}{
		{"latency", "latency", 100e6, 80 * ms, settings{"model": dense(8), "copies": ""}, []string{"copies"}},
		{"latency with clipping", "latency", 100e6, 80 * ms, settings{"model": dense(8), "copies": "", "clip_norm": "1"}, []string{"clip_norm", "copies"}},
		{"bandwidth", "network", 16e6, 0, nil, []string{"transfer_precision"}},
		{"bandwidth with local sums", "network", 16e6, 0, settings{"replicas": "16"}, []string{"transfer_precision"}},
		{"a codec that costs local sums", "network", 16e6, 0, settings{"replicas": "16", "codec": "bf16"}, []string{"codec"}},
		{"one server", "servers", 16e6, 0, settings{"servers": "1"}, []string{"servers", "transfer_precision"}},
		{"uneven replicas", "uneven_replicas", 100e6, 0, settings{"model": "{command: [" + systemPython + ", slow.py]}", "replicas": "5"}, []string{"workers"}},
		{"latency and bandwidth", "network", 16e6, 80 * ms, settings{"copies": ""}, []string{"copies", "transfer_precision"}},
	} {
		c.shape(b.rate, c.nodes...)
		for _, node := range c.nodes {
			if err := node.host.Delay(b.roundTrip / 4); err != nil {
				t.Skip("SKIPPED: ", err)
			}
		}
		job := settings{"model": dense(160), "replicas": "4", "workers": "4", "servers": "4", "copies": "1"}
		maps.Copy(job, b.settings)
		p := c.profileWith(job)
		for _, l := range p.Links {
			if !l.Measured || l.SentBytesPerStep == 0 || l.RoundTripSeconds < b.roundTrip.Seconds() {
				t.Errorf("%s: link %v", b.name, l)
			}
		}
		v, advised := p.Verdict, []string(nil)
		for _, change := range v.Advice {
			job[change.Setting], advised = change.Value, append(advised, change.Setting)
		}
		slices.Sort(advised)
		if v.Cause != b.cause || !slices.Equal(advised, b.advised) || len(p.Links) != len(c.nodes) {
			t.Errorf("%s: want %s with advice on %q, got %d links and %v", b.name, b.cause, b.advised, len(p.Links), v)
		}
		if len(advised) == 0 {
			t.Logf("RESULT %s: %.0f ms per step: %s", b.name, 1e3*v.StepSeconds, v.Text)
			continue
		}
		after := c.profileWith(job).Verdict.StepSeconds
		speedup := v.StepSeconds / after
		t.Logf("RESULT %s: %.0f ms per step, and %.0f ms with the advice: %.2f times the speed, predicted %.2f: %s",
			b.name, 1e3*v.StepSeconds, 1e3*after, speedup, v.Speedup, v.Text)
	}
}
