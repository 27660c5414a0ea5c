package drill

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/fault"
)

func TestOneWayPlans(t *testing.T) {
	for text, want := range map[string]string{
		"{at: ps/0@4, kind: one-way, from: worker/1, for: 8s}":     "",
		"{at: worker/0@4, kind: one-way, from: ps/0, for: 8s}":     "",
		"{at: ps/0@4, kind: one-way, for: 8s}":                     "name the sender",
		"{at: ps/0@4, kind: one-way, from: ps/1}":                  "duration is missing",
		"{at: ps/0@4, kind: one-way, from: ps/0, for: 8s}":         "ps/0 has no connection from ps/0",
		"{at: worker/0@4, kind: one-way, from: worker/1, for: 8s}": "worker/0 has no connection from worker/1",
		"{at: ps/0@4, kind: one-way, from: agent/0, for: 8s}":      "not a server or a worker",
		"{at: ps/0@4, from: ps/1}":                                 "is valid only for faults of kind one-way",
	} {
		_, err := Read("plan.yaml", planHeader+"faults: ["+text+"]\n")
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
	plan, err := Read("plan.yaml", planHeader+"faults: [{at: ps/0@4, kind: one-way, from: ps/7, for: 8s}]\nrandom: {faults: 100, kinds: [one-way]}\n")
	if err != nil {
		t.Fatal(err)
	}
	injections, skipped := plan.Draw(1, shape())
	if want := "one-way 8s ps/0@published:4 from ps/7: the training job has no ps/7"; len(injections) != 100 || !slices.Equal(skipped, []string{want}) {
		t.Errorf("%d faults are drawn, and these are skipped: %q", len(injections), skipped)
	}
	for _, injection := range injections {
		if err := injection.Faults[0].checkPeer(); err != nil {
			t.Errorf("%v: %v", injection.Faults[0], err)
		}
	}
}

func TestJudgeOneWayFailures(t *testing.T) {
	for name, test := range map[string]struct {
		copies, resumeMS int
		rollback         bool
		want             string
	}{
		"routed around":             {copies: 2, resumeMS: 6500},
		"waited with a second copy": {copies: 2, resumeMS: 21000, want: "recovery took 20s"},
		"waited for the last copy":  {copies: 1, resumeMS: 21000},
		"evicted the last copy":     {copies: 1, resumeMS: 6500, rollback: true, want: "rolled back to step 40"},
	} {
		o := baseScenario()
		o.Hits[0].Fault.Fault = fault.Fault{Kind: fault.OneWay, Point: fault.Held, For: 20 * time.Second, Peer: "ps/1"}
		o.Gangs[0].Copies[0] = o.Gangs[0].Copies[0][:test.copies]
		o.Traces = append(o.Traces[:2], trace("w0", 50, 999, 51, test.resumeMS))
		if test.rollback {
			o.Gangs = append(o.Gangs, Gang{At: at(6000), Lineage: 2, Restored: 40})
		}
		got := strings.Join(Judge(o, "d", defaultExpect).Violations, "\n")
		if (got == "") != (test.want == "") || !strings.Contains(got, test.want) {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

func TestRolesAreDrawnInProportion(t *testing.T) {
	const faults = 1000
	plan := Plan{Random: Random{
		Faults: faults, Kinds: []fault.Kind{fault.Kill, fault.Slow}, ForMS: 100,
		Roles: []fault.Role{fault.Server, fault.Server, fault.Worker, fault.Coordinator, fault.Agent},
	}}
	local := shape()
	local.OwnsCluster = true
	injections, _ := plan.Draw(1, local)
	hits := make(map[fault.Role]int)
	for _, b := range injections {
		hits[b.Faults[0].Role]++
	}
	// The tolerance is about four standard deviations.
	for role, want := range map[fault.Role]int{fault.Server: 400, fault.Worker: 200, fault.Coordinator: 200, fault.Agent: 200} {
		if hits[role] < want-55 || hits[role] > want+55 {
			t.Errorf("%d of %d faults hit the role %s, want about %d", hits[role], faults, role, want)
		}
	}
	if injections, skipped := plan.Draw(1, shape()); len(injections) != faults || len(skipped) != 2 {
		t.Errorf("on a shared cluster %d faults are drawn, and these roles are skipped: %q", len(injections), skipped)
	}
}
