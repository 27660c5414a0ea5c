package training

import (
	"strings"
	"testing"
)

func TestSpeculationNeedsMemoryForTheStragglersReplicas(t *testing.T) {
	job := Shape{Parameters: 1 << 20, Replicas: 16, Workers: 2, Speculates: true}
	if got := PlanTransfer(job, 71<<20).Speculate; got.On || !strings.Contains(got.WhyNot, "73MiB") {
		t.Errorf("with too little memory: %+v", got)
	}
	if got := PlanTransfer(job, 73<<20).Speculate; !got.On {
		t.Errorf("with the advised memory: %+v", got)
	}
}

func TestPlanTransfer(t *testing.T) {
	const parameters, enough = 1 << 20, 4 << 20 * (spareVectors + 2)
	// Each reason is a part of WhyNot, or empty for an optimization that is on.
	for name, c := range map[string]struct {
		change                  func(*Shape)
		memory                  uint64
		overlap, relay, standIn string
	}{
		"large and dense": {func(*Shape) {}, enough, "", "", ""},
		"without a limit": {func(*Shape) {}, 0, "", "", ""},
		"little memory":   {func(*Shape) {}, enough - 1, "memory to 37MiB", "memory to 37MiB", ""},
		"fewer workers":   {func(s *Shape) { s.Workers = 1 }, enough, "memory to 45MiB", "memory to 45MiB", ""},
		"small":           {func(s *Shape) { s.Parameters = minLargeValues - 1 }, enough, "does not pay", "does not pay", ""},
		"one partition":   {func(s *Shape) { s.Partitions = 1 }, enough, "one partition", "", ""},
		"table":           {func(s *Shape) { s.HasTable = true }, enough, "embedding", "embedding", ""},
		"codec":           {func(s *Shape) { s.IsCompressed = true }, enough, "", "codec", ""},
		"speculation":     {func(s *Shape) { s.Speculates = true }, enough, "", "speculate_after", ""},
		"local SGD":       {func(s *Shape) { s.IsLocal = true }, enough, "local", "", ""},
		"stream":          {func(s *Shape) { s.IsStream = true }, enough, "stream", "", ""},
		"script":          {func(s *Shape) { s.IsScript = true }, enough, "script", "", "script"},
		"async":           {func(s *Shape) { s.IsAsync = true }, enough, "mode", "mode", "mode"},
		"sharded":         {func(s *Shape) { s.IsSharded = true }, enough, "sharded", "sharded", "sharded"},
		"trees":           {func(s *Shape) { s.HasTrees = true }, enough, "trees", "trees", "trees"},
	} {
		shape := Shape{Parameters: parameters, Replicas: 4, Workers: 2, Partitions: 4}
		c.change(&shape)
		plan := PlanTransfer(shape, c.memory)
		speculate := c.standIn
		if speculate == "" && !shape.Speculates {
			speculate = "not set"
		}
		want := []string{c.overlap, c.relay, speculate}
		for i, got := range []Choice{plan.Overlap, plan.Relay, plan.Speculate} {
			if got.On != (want[i] == "") || got.On != (got.WhyNot == "") || !strings.Contains(got.WhyNot, want[i]) {
				t.Errorf("%s: choice %d is %+v, want the reason %q", name, i, got, want[i])
			}
		}
		if plan.StandsIn != (c.standIn == "") {
			t.Errorf("%s: StandsIn is %t", name, plan.StandsIn)
		}
	}
}
