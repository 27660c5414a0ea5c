package cli

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
)

const someQueueSettings = `order: arrival
backfill: false
half_life: 36h
patience: 2d
teams:
  "*": {limit: {steps: 0}}
  "vision": {weight: 2.5, quota: {cpu: 0.5, memory: 3GiB, gpus: 8}, highest_priority: normal}
people:
  "ann@example.org": {limit: {steps: 20}}
`

func TestQueueSettingsAreReadAsTheyAreShown(t *testing.T) {
	for _, saved := range []string{someQueueSettings, "\ufeff" + strings.ReplaceAll(someQueueSettings, "\n", "\r\n")} {
		settings, err := parseQueueSettings("queue.yaml", []byte(saved))
		if err != nil {
			t.Fatal(err)
		}
		if quota := settings.Teams["vision"].Quota; quota.GetCpuMillis() != 500 || quota.GetMemoryBytes() != 3<<30 || settings.Teams["*"].Limit.Steps == nil {
			t.Errorf("got %v", settings)
		}
		if shown := formatQueueSettings(settings); shown != someQueueSettings {
			t.Errorf("they are shown as\n%s", shown)
		}
	}
}

func TestMistakesInQueueSettingsHaveTheirPlace(t *testing.T) {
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
	f.Add(someQueueSettings)
	f.Add("teams: {a: &x {weight: 2}, b: *x}")
	f.Fuzz(func(t *testing.T, text string) {
		settings, err := parseQueueSettings("q", []byte(text))
		if err != nil {
			return
		}
		again, err := parseQueueSettings("shown", []byte(formatQueueSettings(settings)))
		if err != nil {
			t.Fatal(err)
		}
		if again.HalfLife, again.Patience = settings.HalfLife, settings.Patience; !proto.Equal(settings, again) { // Defaults are shown.
			t.Errorf("%v is shown as %v", settings, again)
		}
	})
}
