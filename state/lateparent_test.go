package state

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func TestLateParentNeedsItsFormat(t *testing.T) {
	const parent = "P/nested/0"
	for format, want := range map[uint32]string{uint32(rules.LateParent) - 1: "", uint32(rules.LateParent): parent} {
		l := &loggedRun{t, New()}
		run := &weirv1.Run{Id: "R", Workflow: "study", State: weirv1.RunState_RUN_STATE_RUNNING, Logged: &weirv1.Logged{Alone: true}}
		for _, entry := range []*weirv1.Entry{
			{Command: &weirv1.Entry_Submit{Submit: run}},
			{Command: &weirv1.Entry_LogRun{LogRun: &weirv1.RunLog{RunId: "R", Parent: proto.String(parent)}}},
		} {
			entry.Format, entry.Time = format, new(timestamppb.Timestamp)
			if err := l.m.Apply(l.m.Index()+1, entry).Err; err != nil {
				t.Fatal(err)
			}
		}
		if got := l.run().Parent; got != want {
			t.Errorf("format %d: the parent is %q, want %q", format, got, want)
		}
	}
}
