package sim

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the golden transcripts")

// Indices into models.
const (
	dense = iota
	withRows
	clipped
	async
)

const (
	server0 = "A/train/1/ps/0/1"
	server1 = "A/train/1/ps/1/1"
	worker0 = "A/train/1/worker/0/1"
)

// Each scenario is a job with two workers, three servers and two copies per partition, with faults from version 7
// onward. Its golden transcript is in testdata; review changes to it as a diff.
func TestScenarios(t *testing.T) {
	for _, s := range []struct {
		name   string
		kind   int
		faults []fault
	}{
		{"primary-dies-in-the-middle-of-an-update", dense, []fault{{kind: crash, at: beforePiece, task: server0, version: 7}}},
		{"follower-dies-before-it-confirms", withRows, []fault{{kind: crash, at: afterFollow, task: server1, version: 7}}},
		{"replaced-primary-comes-back", dense, []fault{{kind: freeze, at: afterHandle, task: server0, version: 7, duration: 40 * time.Millisecond}}},
		{"node-is-drained", dense, []fault{{kind: drain, at: afterHandle, task: server0, version: 7}}},
		{"one-more-server", withRows, []fault{{kind: grow, at: afterHandle, task: server0, version: 7}}},
		{"one-server-less", dense, []fault{{kind: shrink, at: afterHandle, task: server0, version: 7}}},
		{"both-copies-die", dense, []fault{
			{kind: crash, at: afterHandle, task: server0, version: 7}, {kind: crash, at: afterHandle, task: server1, version: 7},
		}},
		{"primary-dies-in-async", async, []fault{{kind: crash, at: beforePiece, task: server0, version: 7}}},
		{"primary-dies-with-the-last-checkpoint-in-async", async, []fault{{kind: crash, at: partWritten, task: server0, version: 24}}},
		{"worker-dies", dense, []fault{{kind: crash, at: beforeRequest, task: worker0, version: 7}}},
		{"worker-freezes", dense, []fault{{kind: freeze, at: afterCompute, task: worker0, version: 7, duration: 40 * time.Millisecond}}},
		{"server-with-the-norms-dies", clipped, []fault{{kind: crash, at: afterSettle, task: server0, version: 7}}},
		{"stream-breaks-between-report-and-entry", dense, []fault{
			{kind: crash, at: afterHandle, task: server1, version: 7}, {kind: cut, at: afterReport, task: server0, version: 7},
		}},
		{"last-listed-copy-freezes-before-its-report", dense, []fault{
			{kind: crash, at: afterHandle, task: server1, version: 7}, {kind: freeze, at: beforeReport, task: server0, version: 12, duration: 40 * time.Millisecond},
		}},
		{"last-listed-copy-dies-during-a-snapshot", dense, []fault{
			{kind: crash, at: afterHandle, task: server1, version: 7}, {kind: crash, at: afterSnapshot, task: server0, version: 10},
		}},
		{"server-needs-its-memory", dense, []fault{{kind: memoryPressure, at: afterHandle, task: server0, version: 7}}},
		{"training-is-preempted", withRows, []fault{{kind: preempt, at: afterHandle, task: server0, version: 7}}},
		{"primary-dies-with-the-checkpoint-of-a-yield", dense, []fault{
			{kind: preempt, at: afterHandle, task: server0, version: 7}, {kind: crash, at: partWritten, task: server0, version: 9},
		}},
		{"link-between-servers-fails", dense, []fault{
			{kind: oneWay, at: afterHandle, task: server1, peer: "A/train/1/ps/2/1", version: 7, duration: time.Second},
		}},
		{"link-between-workers-and-a-server-fails", withRows, []fault{
			{kind: oneWay, at: afterCompute, task: worker0, peer: server1, version: 7, duration: time.Second},
		}},
		{"no-quorum", dense, []fault{{kind: outage, at: afterHandle, task: server0, version: 7, duration: 8 * time.Millisecond}}},
		{"no-quorum-and-a-follower-dies", dense, []fault{
			{kind: outage, at: afterHandle, task: server0, version: 7, duration: 40 * time.Millisecond}, {kind: crash, at: afterFollow, task: server1, version: 12},
		}},
	} {
		t.Run(s.name, func(t *testing.T) {
			r := Run(1, Options{Kind: s.kind, Trace: true, noJitter: true, faults: s.faults})
			if r.Violation != "" {
				t.Error(r.Violation)
			}
			got, name := strings.Join(r.Transcript, "\n")+"\n", filepath.Join("testdata", s.name+".txt")
			if *rewrite {
				if err := os.WriteFile(name, []byte(got), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			want, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			if got != string(want) {
				t.Errorf("transcript changed (use -rewrite to update it):\n%s", got)
			}
		})
	}
}
