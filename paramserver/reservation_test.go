package paramserver

import (
	"encoding/json"
	"errors"
	"log/slog"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
)

// reserve returns the verdict on a server for a model of 28 MB.
func reserve(t *testing.T, workers int, mebibytes uint64, grows bool) error {
	t.Helper()
	return reserveFor(t, workers, &weirv1.TaskSpec{Resources: &weirv1.Resources{MemoryBytes: mebibytes << 20}, MemoryGrows: grows})
}

func reserveFor(t *testing.T, workers int, task *weirv1.TaskSpec) error {
	t.Helper()
	config, err := json.Marshal(map[string]any{
		"data":      map[string]any{"schema": model.Schema{Features: make([]model.Feature, 4), Classes: []string{"a", "b"}}},
		"model":     model.Spec{Layers: []model.Layer{{Type: "dense", Units: 1_000_000}}},
		"optimizer": map[string]any{"name": "adam", "rate": 0.1},
		"workers":   workers, "replicas": workers, "servers": 1, "partitions": 8,
	})
	if err != nil {
		t.Fatal(err)
	}
	task.Config = string(config)
	job, _, err := newSpec(t.Context(), nil, task)
	if err != nil {
		t.Fatal(err)
	}
	return (&reservation{task: task, job: job, logger: slog.New(slog.DiscardHandler)}).check(rowNeeds{})
}

func TestReservation(t *testing.T) {
	if err := reserve(t, 2, 100, false); !isPermanent(err) || !strings.Contains(err.Error(), "has 100 MiB of memory, but needs about 278 MiB") {
		t.Errorf("too little fixed memory: got %v, want a refusal with the amount", err)
	}
	if err := reserve(t, 2, 200, false); err != nil {
		t.Errorf("fixed memory that may suffice: %v", err)
	}
	few, _ := errors.AsType[reservationError](reserve(t, 16, 256, true))
	many, _ := errors.AsType[reservationError](reserve(t, 256, 256, true))
	if few == 0 || many < few || many > few*3/2 {
		t.Errorf("the default memory grows to %d MiB for 16 workers and to %d MiB for 256, want about the same", few>>20, many>>20)
	}
}

func TestAdviceForAHostedServerCountsTheServersThatItReplaces(t *testing.T) {
	err := reserveFor(t, 2, &weirv1.TaskSpec{Resources: &weirv1.Resources{MemoryBytes: 100 << 20}, Hosting: &weirv1.Hosting{Servers: 2}})
	if err == nil || !strings.HasSuffix(err.Error(), "set resources.servers.memory to 139MiB") {
		t.Errorf("got %v, want half of 278 MiB", err)
	}
}
