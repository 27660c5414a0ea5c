package drill

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/fault"
)

const planHeader = "apiVersion: weir/v1\nkind: Drill\nworkflow: train.yaml\n"

func TestEveryExampleIsValid(t *testing.T) {
	examples, err := filepath.Glob("../../../../examples/drills/*.yaml")
	if err != nil || len(examples) < 2 {
		t.Fatalf("examples: %v, %v", examples, err)
	}
	for _, path := range examples {
		source, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		plan, err := Read(path, string(source))
		if err == nil {
			_, err = os.Stat(filepath.Join(filepath.Dir(path), plan.Workflow))
		}
		if err != nil {
			t.Errorf("%s: %v", path, err)
		}
	}
}

func TestReadPlan(t *testing.T) {
	plan, err := Read("plan.yaml", planHeader+`with: {epochs: 3, data: a.csv}
set: {train.copies: 2}
faults:
  - {at: ps/1@held:40}
  - {at: worker/0@7, kind: stop, for: 5s}
  - {at: coordinator/leader@entry-proposed}
random: {faults: 4, kinds: [kill, delay]}
`)
	if err != nil {
		t.Fatal(err)
	}
	want := []Fault{
		{Role: fault.Coordinator, Leader: true, Fault: fault.Fault{Kind: fault.Kill, Point: fault.EntryProposed}},
		{Role: fault.Worker, Fault: fault.Fault{Kind: fault.Stop, Point: fault.Published, Version: 7, For: 5 * time.Second}},
		{Role: fault.Server, Index: 1, Fault: fault.Fault{Kind: fault.Kill, Point: fault.Held, Version: 40}},
	}
	if !slices.Equal(plan.Faults, want) {
		t.Errorf("faults are %v, want %v", plan.Faults, want)
	}
	if plan.Nodes != 1 || plan.With["epochs"] != 3.0 || plan.Random.Faults != 4 || plan.Random.ForMS != 3000 || plan.Expect.NextStepMS != 2000 || plan.Expect.Repeated != 1 {
		t.Errorf("plan is %+v", plan)
	}
}

func TestPlanErrors(t *testing.T) {
	for text, want := range map[string]string{
		"faults: [{at: ps/0@hold:4}]":                    `plan.yaml:4:15: faults[0].at: role ps has no fault point "hold" (did you mean "held"?)`,
		"faults: [{at: server/0@4}]":                     `unknown role "server"`,
		"faults: [{at: ps/0@4, kind: stop}]":             "duration is missing",
		"faults: [{at: ps/0@held:4, kind: refuse}]":      "refuse is possible only at chunk-written or rows-spilled, not at held",
		"faults: [{at: ps/0@4, kind: explode}]":          "must be",
		"fault: [{at: ps/0@4}]":                          `unknown field "fault" (did you mean "faults"?)`,
		"random: {faults: 2, points: [publish]}":         `unknown fault point "publish" (did you mean "published"?)`,
		"step: train":                                    "the plan has no faults",
		"faults: [{at: ps/0@computed:4}]":                `has no fault point "computed"`,
		"faults: [{at: train/ps/0@held:4}]":              "omit the step name; write ps/0@held:4",
		"faults: [{at: ps/first@4}]":                     "invalid process index",
		"faults: [{at: worker/0@computed:many}]":         "invalid training step",
		"nodes: 0\nfaults: [{at: worker/0@computed:10}]": "nodes must be",
	} {
		_, err := Read("plan.yaml", planHeader+text+"\n")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", text, err, want)
		}
	}
}

func shape() Shape {
	s := Shape{Workers: 2, Servers: 3, Nodes: 1, Copies: 3, Versions: 1000, Reached: map[fault.Role]map[fault.Point]uint64{fault.Server: {}, fault.Worker: {}}}
	for _, info := range fault.AllPoints() {
		for _, role := range info.Roles {
			if s.Reached[role] != nil && info.Only == "" {
				s.Reached[role][info.Point] = 1
			}
		}
	}
	return s
}

func TestDrawIsDeterministic(t *testing.T) {
	plan := Plan{Random: Random{Faults: 50, Kinds: []fault.Kind{fault.Kill, fault.Stop}, Roles: []fault.Role{fault.Server, fault.Worker, fault.Agent}, ForMS: 100}}
	drawFaults := func(seed uint64) (faults []Fault) {
		injections, _ := plan.Draw(seed, shape())
		for _, injection := range injections {
			faults = append(faults, injection.Faults...)
		}
		return faults
	}
	first := drawFaults(7)
	if !slices.Equal(first, drawFaults(7)) || slices.Equal(first, drawFaults(8)) {
		t.Error("the faults are not determined by the seed alone")
	}
	last := uint64(0)
	for _, f := range first {
		if f.Role == fault.Agent || (f.Kind == fault.Stop && f.For == 0) || (f.Version < last && f.Process != Next) {
			t.Errorf("%v does not match the plan, or is out of order after version %d", f, last)
		}
		last = max(last, f.Version)
	}
}

func TestEachPointIsHitOnce(t *testing.T) {
	plan := Plan{Each: fault.Kill}
	injections, skipped := plan.Draw(1, shape())
	hits := map[fault.Point]int{}
	for _, b := range injections {
		hits[b.Faults[0].Point]++
	}
	for _, info := range fault.AllPoints() {
		want := 0
		for _, role := range info.Roles {
			if (role == fault.Server || role == fault.Worker) && (info.Only == "" || (info.Only == fault.WithCopies && slices.Contains(append(joinPoints, resyncPoints...), info.Point))) {
				want++
			}
		}
		if hits[info.Point] != want {
			t.Errorf("%s is hit %d times, want %d", info.Point, hits[info.Point], want)
		}
	}
	if !slices.ContainsFunc(skipped, func(s string) bool { return s == "agent@task-started: agent and coordinator faults need --local" }) {
		t.Errorf("no skip reason for agent faults: %q", skipped)
	}
}

func TestFaultsOfOneVersionAreInjectedTogether(t *testing.T) {
	plan, err := Read("plan.yaml", planHeader+"faults: [{at: ps/0@9}, {at: ps/1@9}, {at: ps/7@20}, {at: ps/0@30}]\n")
	if err != nil {
		t.Fatal(err)
	}
	injections, skipped := plan.Draw(1, shape())
	if len(injections) != 2 || len(injections[0].Faults) != 2 || len(skipped) != 1 || skipped[0] != "kill ps/7@published:20: the training job has no such process" {
		t.Errorf("%v, %v", injections, skipped)
	}
}

func TestWorkflowGetsTheDefaultPlan(t *testing.T) {
	for _, source := range []string{"apiVersion: weir/v1\r\nkind: Workflow\r\n", "\ufeffkind: 'Workflow'", `{"name": "a", "kind": "Workflow"}`} {
		plan, err := Read("jobs/a.yaml", source)
		if err != nil || !plan.IsDefault || plan.Workflow != "a.yaml" || plan.Random.Faults != DefaultFaults {
			t.Errorf("%q: got %+v, %v", source, plan, err)
		}
	}
}
