// Package drill plans fault injection for a training job and checks that the fault tolerance guarantees held. It does
// no I/O: package runner starts the processes, sends them their faults (see package fault) and records observations.
// This package chooses the faults, determines which guarantees apply, and checks them.
//
// Start with Read, Plan.Draw and Judge.
package drill

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
	"github.com/weir-ml/weir/workflow"
)

// Plan specifies a training job and the faults that it must tolerate.
type Plan struct {
	// Workflow is the path of the workflow file, relative to the plan file. With sets its inputs, and Set overrides
	// settings such as train.copies.
	Workflow string         `json:"workflow"`
	With     map[string]any `json:"with"`
	Set      map[string]any `json:"set"`
	// Step names the training step; it may be empty if the workflow has only one.
	Step string `json:"step"`
	// Nodes is the size of the cluster, if the drill starts one.
	Nodes int `json:"nodes"`
	// Faults are the explicitly listed faults.
	Faults []Fault `json:"-"`
	Random Random  `json:"random"`
	// Each is a kind of fault to inject once at every point that the job reaches; empty for none.
	Each   fault.Kind `json:"each_point"`
	Expect Expect     `json:"expect"`
	// IgnoreOutputs names the outputs of a command that may differ between runs.
	IgnoreOutputs []string `json:"ignore_outputs"`
	// TimeoutMS is the time allowed for everything but the faults; see TimeLimit.
	TimeoutMS int64 `json:"timeout"`
	// IsDefault is set if the user gave a workflow instead of a plan.
	IsDefault bool `json:"-"`
}

// Random configures the faults that are drawn from the drill's seed.
type Random struct {
	Faults int           `json:"faults"`
	Kinds  []fault.Kind  `json:"kinds"`
	Roles  []fault.Role  `json:"roles"`
	Points []fault.Point `json:"points"`
	// ForMS is the maximum duration of a pause or network fault.
	ForMS int64 `json:"for"`
	// EveryMS is the interval between faults. If it is 0, they are spread over the job's training steps.
	EveryMS int64 `json:"every"`
}

// Interval returns the minimum interval between two injections.
func (p *Plan) Interval() time.Duration { return time.Duration(p.Random.EveryMS) * time.Millisecond }

// Expect holds the limits beyond which a drill fails.
type Expect struct {
	// NextStepMS limits the time from a fault to the next version, if no rollback is needed. Host stalls do not count.
	NextStepMS int64 `json:"next_step"`
	Repeated   int   `json:"repeated"`
	// GoBackMS limits the time to resume from a checkpoint after all copies of a partition are lost, excluding the
	// repeated steps.
	GoBackMS int64 `json:"go_back"`
}

// plannedFault is a fault as written in the plan file.
type plannedFault struct {
	At      string     `json:"at"`
	Kind    fault.Kind `json:"kind"`
	ForMS   int64      `json:"for"`
	Process int        `json:"process"`
	From    string     `json:"from"`
}

// maxFaults is far more than can be injected into one training job.
const maxFaults = 10_000

func toStrings[T ~string](list []T) []string {
	out := make([]string, len(list))
	for i := range list {
		out[i] = string(list[i])
	}
	return out
}

func object(settings ...workflow.Setting) workflow.Type {
	return workflow.Type{Kind: workflow.Object, Settings: settings}
}

func atLeast(low float64) workflow.Range { return workflow.Range{Low: low, HasLow: true} }

var (
	anyMapType = workflow.Type{Kind: workflow.Map, Items: &workflow.Type{Kind: workflow.JSON}}
	kindType   = workflow.Type{Kind: workflow.Text, Choices: toStrings(fault.Kinds())}
	roleType   = workflow.Type{Kind: workflow.Text, Choices: toStrings([]fault.Role{fault.Server, fault.Worker, fault.Command, fault.Agent, fault.Coordinator})}
	faultType  = object(
		workflow.Setting{Name: "at", Required: true, Type: workflow.Type{Kind: workflow.Text}, Doc: "Where to inject the fault: ROLE/INDEX@POINT:STEP, such as ps/0@held:40."},
		workflow.Setting{Name: "kind", Default: string(fault.Kill), Type: kindType, Doc: "Kind of fault."},
		workflow.Setting{Name: "for", Type: workflow.Type{Kind: workflow.Duration}, Doc: "Duration of the fault, such as 5s."},
		workflow.Setting{Name: "from", Type: workflow.Type{Kind: workflow.Text}, Doc: "For a 'one-way' fault: the process whose messages are dropped, such as ps/1."},
		workflow.Setting{Name: "process", Type: workflow.Type{Kind: workflow.Integer, Range: atLeast(1)}, Doc: "Which process of the task to target: 1 is the original process, 2 is the process after the first restart, and so on."},
	)
	planType = object(
		workflow.Setting{Name: "apiVersion", Required: true, Type: workflow.Type{Kind: workflow.Text, Choices: []string{workflow.APIVersion}}, Doc: "Version of this format."},
		workflow.Setting{Name: "kind", Required: true, Type: workflow.Type{Kind: workflow.Text, Choices: []string{"Drill"}}, Doc: "Kind of object."},
		workflow.Setting{Name: "workflow", Required: true, Type: workflow.Type{Kind: workflow.Text}, Doc: "Workflow file that contains the training job, relative to this file."},
		workflow.Setting{Name: "with", Type: anyMapType, Doc: "Values of the workflow's inputs."},
		workflow.Setting{Name: "set", Type: anyMapType, Doc: "Overrides for step settings, such as {train.copies: 2}."},
		workflow.Setting{Name: "step", Type: workflow.Type{Kind: workflow.Text}, Doc: "Name of the step that trains; required if the workflow has several."},
		workflow.Setting{Name: "nodes", Default: 1, Type: workflow.Type{Kind: workflow.Integer, Range: workflow.Range{Low: 1, High: 16, HasLow: true, HasHigh: true}}, Doc: "Number of nodes, if the drill starts its own cluster."},
		workflow.Setting{Name: "faults", Type: workflow.Type{Kind: workflow.List, Items: &faultType, AtMost: maxFaults}, Doc: "Faults to inject, once each."},
		workflow.Setting{Name: "ignore_outputs", Type: workflow.Type{Kind: workflow.List, Items: &workflow.Type{Kind: workflow.Text}}, Doc: "Outputs of a command that are not compared, such as timings."},
		workflow.Setting{Name: "timeout", Default: 24 * 3_600_000, Type: workflow.Type{Kind: workflow.Duration, Range: atLeast(1)}, Doc: "Time allowed for the drill's runs, in addition to --time and the time that the faults take."},
		workflow.Setting{Name: "each_point", Type: kindType, Doc: "Kind of fault to inject once at every point that the training job reaches."},
		workflow.Setting{Name: "random", Type: object(
			workflow.Setting{Name: "faults", Default: 0, Type: workflow.Type{Kind: workflow.Integer, Range: workflow.Range{High: maxFaults, HasLow: true, HasHigh: true}}, Doc: "Number of random faults."},
			workflow.Setting{Name: "kinds", Default: []any{string(fault.Kill)}, Type: workflow.Type{Kind: workflow.List, Items: &kindType, AtLeast: 1}, Doc: "Kinds of fault to choose from."},
			workflow.Setting{Name: "roles", Type: workflow.Type{Kind: workflow.List, Items: &roleType, AtLeast: 1}, Doc: "Roles to choose from with equal probability; repeat a role to give it a larger share. By default, those of the step's processes."},
			workflow.Setting{Name: "points", Type: workflow.Type{Kind: workflow.List, Items: &workflow.Type{Kind: workflow.Text}, AtLeast: 1}, Doc: "Fault points to choose from; by default, all that the training job reaches."},
			workflow.Setting{Name: "for", Default: 3000, Type: workflow.Type{Kind: workflow.Duration}, Doc: "Maximum duration of a pause or network fault."},
			workflow.Setting{Name: "every", Type: workflow.Type{Kind: workflow.Duration}, Doc: "Interval between faults; by default, they are spread over the training steps."},
		), Doc: "Random faults, determined by the drill's seed."},
		workflow.Setting{Name: "expect", Type: object(
			workflow.Setting{Name: "next_step", Default: 2000, Type: workflow.Type{Kind: workflow.Duration}, Doc: "Maximum extra time that the next training step may take after a fault."},
			workflow.Setting{Name: "go_back", Default: 5000, Type: workflow.Type{Kind: workflow.Duration}, Doc: "Maximum time to resume from a checkpoint after all copies of a partition are lost."},
			workflow.Setting{Name: "repeated", Default: 1, Type: workflow.Type{Kind: workflow.Integer, Range: atLeast(0)}, Doc: "Maximum number of training steps repeated per fault while a copy of every partition survives."},
		), Doc: "Limits that fail the drill if they are exceeded."},
	)
)

// DefaultFaults is the number of kills in the default plan.
const DefaultFaults = 3

var workflowKind = lazyregexp.New(`(?m)(^\x{feff}?|[{,]\s*)["']?kind["']?\s*:\s*["']?Workflow\b`)

// defaultPlan returns the plan for a workflow file: a few kills at random steps.
func defaultPlan(file string) (*Plan, error) {
	plan, err := Read("the default plan", fmt.Sprintf("{apiVersion: %s, kind: Drill, workflow: any, random: {faults: %d}}", workflow.APIVersion, DefaultFaults))
	if err != nil {
		return nil, err
	}
	plan.Workflow, plan.IsDefault = filepath.Base(file), true
	return plan, nil
}

// Read parses a plan file, or returns the default plan for a workflow file. Errors include their position in the file.
func Read(file, source string) (*Plan, error) {
	if filepath.Ext(file) == ".py" {
		return nil, fmt.Errorf("%[1]s: a drill needs a workflow or a plan; to kill a script once, "+
			"run 'weir submit %[1]s --reproducible --fault STEP/command/0@100', where STEP is the script's name", file)
	}
	if workflowKind().MatchString(source) {
		return defaultPlan(file)
	}
	var raw struct {
		Plan
		Faults []plannedFault `json:"faults"`
	}
	document, err := workflow.ReadOther(file, source, planType, &raw)
	if err != nil {
		return nil, err
	}
	plan := raw.Plan
	for i, planned := range raw.Faults {
		f, err := ParseLocation(planned.At)
		if err != nil {
			document.Refuse(fmt.Sprintf("faults[%d].at: %v", i, err), "faults", i, "at")
			continue
		}
		f.Kind, f.For, f.Process = planned.Kind, time.Duration(planned.ForMS)*time.Millisecond, planned.Process
		f.Peer = planned.From
		if err := f.checkPeer(); err != nil {
			document.Refuse(fmt.Sprintf("faults[%d]: %v", i, err), "faults", i)
		}
		if f.Kind.NeedsDuration() && f.For == 0 {
			document.Refuse(fmt.Sprintf("faults[%d]: duration is missing; add one, such as 'for: 5s'", i), "faults", i, "kind")
		}
		if points := f.Kind.Points(); points != nil && !slices.Contains(points, f.Point) {
			possible := strings.Join(toStrings(points), " or ")
			document.Refuse(fmt.Sprintf("faults[%d]: %s is possible only at %s, not at %s", i, f.Kind, possible, f.Point), "faults", i, "kind")
		}
		plan.Faults = append(plan.Faults, f)
	}
	for i, point := range plan.Random.Points {
		if _, known := fault.Find(point); !known {
			var names []string
			for _, info := range fault.AllPoints() {
				names = append(names, string(info.Point))
			}
			document.Refuse(fmt.Sprintf("random.points[%d]: unknown fault point %q%s", i, point, workflow.Suggest(string(point), names)), "random", "points", i)
		}
	}
	if len(raw.Faults) == 0 && plan.Random.Faults == 0 && plan.Each == "" {
		document.Refuse("the plan has no faults; list them under 'faults', or add 'random: {faults: 10}'")
	}
	slices.SortStableFunc(plan.Faults, func(a, b Fault) int { return int(min(a.Version, 1<<40)) - int(min(b.Version, 1<<40)) })
	return &plan, document.Err()
}
