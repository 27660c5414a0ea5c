package queue

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

const sampleQueueSettings = `order: arrival
backfill: false
half_life: 36h
patience: 2d
teams:
  "*": {limit: {steps: 0}}
  "vision": {weight: 2.5, quota: {cpu: 0.5, memory: 3GiB, gpus: 8}, highest_priority: normal}
people:
  "ann@example.org": {limit: {steps: 20}}
`

func TestQueueSettingsRoundTrip(t *testing.T) {
	for _, saved := range []string{sampleQueueSettings, "\ufeff" + strings.ReplaceAll(sampleQueueSettings, "\n", "\r\n")} {
		settings, err := parseQueueSettings("queue.yaml", []byte(saved))
		if err != nil {
			t.Fatal(err)
		}
		if quota := settings.Teams["vision"].Quota; quota.GetCpuMillis() != 500 || quota.GetMemoryBytes() != 3<<30 || settings.Teams["*"].Limit.Steps == nil {
			t.Errorf("got %v", settings)
		}
		if formatted := formatQueueSettings(settings); formatted != sampleQueueSettings {
			t.Errorf("formatted as\n%s", formatted)
		}
	}
}

func TestQueueSettingsErrorsHavePositions(t *testing.T) {
	for text, want := range map[string]string{
		"halflife: 7d":                            `q:1:1: unknown field "halflife"`,
		"# nothing\n":                             "q is empty",
		"order: fair\n---\norder: arrival":        "q: found a second document",
		"half_life: 7":                            "q:1:12: half_life must be a duration such as",
		"order: [fair]":                           "q:1:8: order must be fair or arrival",
		"teams:\n  a: {limit: {gpu: 1}}":          `q:2:15: unknown field "gpu"`,
		"teams:\n  a: {limit: {gpus: 1.5}}":       "q:2:21: gpus must be a whole number, got 1.5",
		"teams:\n  a: {limit: {memory: 64}}":      "q:2:23: memory must be a size with a unit",
		"teams:\n  a: {weight: 0}":                "q:2:15: weight must be a number above 0",
		"people:\n  *: {weight: 2}":               `write "*" in quotes`,
		"people:\n  ann: {quota: {gpus: 1}}":      "q: people.ann.quota: only a named team",
		"teams:\n  a: {}\n  a: {weight: 2}":       "q:3:3: mapping key \"a\" already defined",
		"teams:\n  a: {highest_priority: urgent}": "highest_priority must be low or normal or high",
	} {
		if _, err := parseQueueSettings("q", []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

func FuzzQueueSettings(f *testing.F) {
	f.Add(sampleQueueSettings)
	f.Add("teams: {a: &x {weight: 2}, b: *x}")
	f.Fuzz(func(t *testing.T, text string) {
		settings, err := parseQueueSettings("q", []byte(text))
		if err != nil {
			return
		}
		reparsed, err := parseQueueSettings("shown", []byte(formatQueueSettings(settings)))
		if err != nil {
			t.Fatal(err)
		}
		reparsed.HalfLife, reparsed.Patience = settings.HalfLife, settings.Patience
		if !proto.Equal(settings, reparsed) { // Formatting fills in the defaults.
			t.Errorf("%v is shown as %v", settings, reparsed)
		}
	})
}

func TestMaxWaitIsAliasOfPatience(t *testing.T) {
	old, err := parseQueueSettings("q", []byte("patience: 2d"))
	if err != nil {
		t.Fatal(err)
	}
	settings, err := parseQueueSettings("q", []byte("max_wait: 2d"))
	if err != nil || !proto.Equal(settings, old) {
		t.Fatalf("got %v, %v; want %v", settings, err, old)
	}
	if printed := formatQueueSettings(settings); !strings.Contains(printed, "\npatience: 2d\n") {
		t.Errorf("the output must keep the key that earlier releases read:\n%s", printed)
	}
	for text, want := range map[string]string{
		"max_wait: 2d\npatience: 2d": "q:2:11: max_wait and patience are the same setting",
		"max_wait: soon":             "q:1:11: max_wait must be a duration",
	} {
		if _, err := parseQueueSettings("q", []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

// fakeQueue is a cluster that returns fixed queue settings.
type fakeQueue struct {
	weirv1.ControlClient
	settings *weirv1.QueueSettings
}

func (q fakeQueue) ShowShares(context.Context, *weirv1.ShowSharesRequest, ...grpc.CallOption) (*weirv1.ShowSharesResponse, error) {
	return &weirv1.ShowSharesResponse{Settings: q.settings}, nil
}

func TestDoctorWarnsUntilCrossTeamPreemptionIsSet(t *testing.T) {
	for file, wantWarning := range map[string]bool{"{}": true, "cross_team_preemption: open": false, "cross_team_preemption: restricted": false} {
		settings, err := parseQueueSettings("queue.yaml", []byte(file))
		if err != nil {
			t.Fatal(err)
		}
		if warning := PreemptionWarning(t.Context(), fakeQueue{settings: settings}); (warning != "") != wantWarning {
			t.Errorf("%s: warning %q", file, warning)
		}
		if printed := formatQueueSettings(settings); strings.Contains(printed, "cross_team") == wantWarning || (!wantWarning && !strings.Contains(printed, file)) {
			t.Errorf("%s is printed as %s", file, printed)
		}
	}
}
