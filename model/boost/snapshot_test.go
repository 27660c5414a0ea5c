package boost

import (
	"bytes"
	"testing"
)

func TestSnapshotsCanBeRegrouped(t *testing.T) {
	eachLoss(t, func(t *testing.T, c Config, training, validation Rows) {
		whole := newJob(t, c, training, validation, 1).run(t, 1).replicas[0].Snapshot()
		j := newJob(t, c, training, validation, 3)
		outputs, stale := j.problem.objective.outputs, j.replicas[1].Snapshot()
		var parts [][]byte
		var trained, validated Span
		for i, r := range j.run(t, 1).replicas {
			trained, validated = Span{trained.End, trained.End + r.training}, Span{validated.End, validated.End + len(r.labels) - r.training}
			parts = append(parts, r.Snapshot())
			if !bytes.Equal(SliceSnapshot(whole, outputs, trained, validated), parts[i]) {
				t.Errorf("slice %d differs from the snapshot of that replica", i)
			}
		}
		if !bytes.Equal(JoinSnapshots(parts, outputs), whole) {
			t.Error("the joined snapshots differ from that of one replica")
		}
		for name, second := range map[string][]byte{"stale": stale, "missing": nil, "truncated": parts[1][:40], "distant": parts[2]} {
			if JoinSnapshots([][]byte{parts[0], second}, outputs) != nil {
				t.Errorf("a %s snapshot was joined", name)
			}
		}
	})
}
