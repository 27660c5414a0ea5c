package progress

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

var start = time.Unix(1000, 0)

func TestRound(t *testing.T) {
	for value, want := range map[string]string{
		"0.9814241486068112": "0.9814", "0.009960181440009585": "0.00996", "-1234.56789": "-1234.5679", "1.23456e-9": "1.235e-09",
		"0.5": "0.5", "1e21": "1e21", "12345678901234567890": "12345678901234567890", `"0.123456789"`: `"0.123456789"`, "true": "true",
	} {
		if got := Round(value); got != want {
			t.Errorf("Round(%s) = %s, want %s", value, got, want)
		}
	}
}

func TestTraining(t *testing.T) {
	for _, c := range []struct {
		p         *weirv1.Progress
		eta       time.Duration
		bar, want string
	}{
		{&weirv1.Progress{Version: 1, TotalVersions: 144, Epoch: 1, Loss: 2.3}, 0, "░░░░░░░░", "step 1/144  loss 2.3000  epoch 1"},
		{&weirv1.Progress{Version: 1, TotalVersions: 144}, 0, "░░░░░░░░", "step 1/144"},
		{&weirv1.Progress{Version: 1, TotalVersions: 144, Loss: 2.3}, 0, "░░░░░░░░", "step 1/144  loss 2.3000"},
		{
			&weirv1.Progress{Version: 72, TotalVersions: 144, Epoch: 6, Loss: 0.25, ExamplesPerSecond: 70_400}, 90 * time.Second,
			"████░░░░", "step 72/144  loss 0.2500  ETA 1m30s  70k examples/s  epoch 6",
		},
		{
			&weirv1.Progress{Version: 10, TotalVersions: 9, Epoch: 2, ScoreName: "auc", Score: 0.7, BestScore: 0.8, ExamplesPerSecond: 0.5}, 0,
			"████████", "step 10/9  loss 0.0000  val_auc 0.7000  0.50 examples/s  epoch 2  best val_auc 0.8000",
		},
	} {
		if bar, got := Bar(c.p), Training(c.p, "examples/s", c.eta); bar != c.bar || got != c.want {
			t.Errorf("got %s %q, want %s %q", bar, got, c.bar, c.want)
		}
	}
}

func TestETA(t *testing.T) {
	var m Meter
	for _, c := range []struct {
		name                      string
		second, step, fence, want int
	}{
		{"too early to extrapolate", 10, 1, 1, 0},
		{"startup time does not count", 20, 11, 1, 89},
		{"a repeated report changes nothing", 25, 11, 1, 89},
		{"a new assignment falls back to the elapsed time", 30, 10, 2, 270},
		{"speed of the new assignment", 50, 20, 2, 160},
		{"finished", 60, 100, 2, 0},
	} {
		p := &weirv1.Progress{Version: uint64(c.step), TotalVersions: 100, Fence: &weirv1.Fence{Index: uint64(c.fence)}}
		elapsed := time.Duration(c.second) * time.Second
		if got := m.ETA(p, elapsed, start.Add(elapsed)); got != time.Duration(c.want)*time.Second {
			t.Errorf("%s: got %v, want %ds", c.name, got, c.want)
		}
	}
}

func TestPacerPrintsFewLines(t *testing.T) {
	for length, want := range map[time.Duration][2]int{time.Second: {3, 3}, time.Minute: {9, 14}, time.Hour: {40, 60}} {
		var p Pacer
		lines := 0
		for at := time.Duration(0); at <= length; at += 100 * time.Millisecond {
			if p.Due(float64(at)/float64(length), start.Add(at)) {
				lines++
			}
		}
		if lines < want[0] || lines > want[1] {
			t.Errorf("%d lines in %v, want %d to %d", lines, length, want[0], want[1])
		}
	}
}

func TestWrap(t *testing.T) {
	if got, want := Wrap("↻ ", "one two three unbreakable", 9), []string{"↻ one two", "  three", "  unbreakable"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNotices(t *testing.T) {
	type events = []*weirv1.Event
	event := func(kind weirv1.EventKind, task string, version uint64, message string) *weirv1.Event {
		return &weirv1.Event{Kind: kind, Step: "s", TaskId: "run/s/" + task + "/1", Version: version, Message: message}
	}
	lost := func(task string) *weirv1.Event { return event(weirv1.EventKind_EVENT_KIND_TASK_LOST, task, 7, "lost") }
	late := func(task string) *weirv1.Event { return event(weirv1.EventKind_EVENT_KIND_TASK_LATE, task, 0, "late") }
	started := func(task string) *weirv1.Event { return event(weirv1.EventKind_EVENT_KIND_TASK_STARTED, task, 0, "x") }
	assigned := func(step uint64) *weirv1.Event { return event(weirv1.EventKind_EVENT_KIND_ASSIGNED, "", step, "x") }
	saved := func(step uint64, text string) *weirv1.Event {
		return event(weirv1.EventKind_EVENT_KIND_CHECKPOINT, "", step, text)
	}
	ofStep := func(index uint64, text string) *weirv1.Event {
		return &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_STEP, Step: "s", Index: index, Message: text}
	}
	ofRun := func(at time.Time, text string) *weirv1.Event {
		return &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_RUN, Time: timestamppb.New(at), Message: text}
	}
	const at50, continues = "recovered: resumed from the checkpoint at step 50", "recovered: training continues"
	for _, c := range []struct {
		name, operator string
		copies         uint32
		events         events
		want           []string
	}{
		{"routine", "train", 1, events{ofRun(start, "x"), ofStep(1, "x"), started("1/ps/0"), ofStep(2, "x"), assigned(0), saved(50, "x"), saved(99, "x")}, nil},
		{"server", "train", 1, events{lost("1/ps/0"), assigned(50), started("1/ps/0"), assigned(50)}, []string{"lost", at50}},
		{"same checkpoint twice", "train", 1, events{assigned(50), lost("1/ps/0"), assigned(50)}, []string{"lost", at50}},
		{"no checkpoint", "train", 1, events{lost("1/ps/0"), assigned(0)}, []string{"lost", "recovered: restarted from step 0 (no checkpoint to resume from)"}},
		{"hosted", "train", 1, events{assigned(50), lost("1/worker/0"), assigned(50)}, []string{"lost", at50}},
		{"backup copy", "train", 2, events{lost("1/ps/0"), assigned(0)}, []string{"lost", continues}},
		{
			"before the first step", "replicate", 2,
			events{event(weirv1.EventKind_EVENT_KIND_TASK_LOST, "1/worker/0", 0, "lost"), assigned(0)},
			[]string{"lost", "waiting for the first training step"},
		},
		{"workers", "train", 1, events{assigned(50), lost("1/worker/0"), lost("1/worker/1"), assigned(50)}, []string{"lost", "lost", continues}},
		{"command", "command", 0, events{lost("1/command/0"), started("1/command/0")}, []string{"lost", "recovered: restarted command 0"}},
		{"next attempt", "command", 0, events{lost("1/command/0"), started("2/command/0")}, []string{"lost"}},
		{"damaged checkpoint", "train", 1, events{saved(50, "x"), saved(99, "x"), saved(50, "damaged")}, []string{"damaged"}},
		{"warning", "train", 1, events{ofStep(1, "s starts over"), ofStep(1, "x")}, []string{"starts over"}},
		{"paused server returns", "train", 1, events{late("1/ps/0"), assigned(50), late("1/ps/0"), assigned(50)}, []string{"late", at50, "late"}},
		{"pause, same checkpoint", "train", 1, events{assigned(50), late("1/ps/0"), assigned(50)}, []string{"late", at50}},
		{"pause with a backup copy", "train", 2, events{late("1/ps/0"), assigned(0)}, []string{"late"}},
		{"both copies paused", "train", 2, events{late("1/ps/0"), late("1/ps/1"), assigned(50)}, []string{"late", "late", at50}},
		{"paused worker", "train", 1, events{late("1/worker/0"), assigned(0)}, []string{"late"}},
		{"straggler", "train", 1, events{event(weirv1.EventKind_EVENT_KIND_TASK_LATE, "", 0, "late")}, []string{"late"}},
		{"end before a retry", "train", 1, events{ofStep(0, "x"), ofRun(start.Add(time.Second), "x")}, nil},
		{"held", "train", 1, events{ofRun(start.Add(time.Second), "held")}, []string{"held"}},
	} {
		step := &weirv1.Step{Name: "s", Operator: c.operator, Assignment: &weirv1.Assignment{CopiesWanted: c.copies, Lineage: 2}}
		if c.name == "hosted" {
			step.Hosting = &weirv1.Hosting{}
		}
		var got []string
		for _, notice := range Notices(&weirv1.Run{StartedAt: timestamppb.New(start), Steps: []*weirv1.Step{step}, Events: c.events}) {
			got = append(got, notice.Text)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestGangRecoversAsWhole(t *testing.T) {
	run := &weirv1.Run{Steps: []*weirv1.Step{{Name: "s", Operator: "command", Gang: new(weirv1.CommandGang)}}}
	run.Events = []*weirv1.Event{{Kind: weirv1.EventKind_EVENT_KIND_TASK_LOST, Step: "s", TaskId: "run/s/1/command/2/1"}}
	for _, task := range []string{"1/1", "0/2", "1/2", "2/2"} {
		run.Events = append(run.Events, &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_TASK_STARTED, Step: "s", TaskId: "run/s/1/command/" + task})
	}
	if got := Notices(run); len(got) != 2 || got[1].Text != "recovered: restarted all processes" || got[1].Event != run.Events[2] {
		t.Errorf("got %v", got)
	}
}

func TestResult(t *testing.T) {
	outputs := map[string]string{
		"versions": "144", "best": "90", "loss": "0.123456", "accuracy": "0.981424", "auc": "[1]", "model": `{"name":"digits","version":2}`, "endpoint": `"http://a"`,
	}
	for operator, want := range map[string]string{
		"train": "144 steps  loss 0.1235  best model at step 90", "evaluate": "accuracy 0.9814", "export": "model digits@2", "deploy": "endpoint http://a", "command": "",
	} {
		if got := Result(&weirv1.Step{Operator: operator, Outputs: outputs}); got != want {
			t.Errorf("%s: got %q, want %q", operator, got, want)
		}
	}
}
