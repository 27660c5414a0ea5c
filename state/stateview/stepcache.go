package stateview

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/workflow"
)

// StepResult is an entry of the step cache, or a lookup in it. Steps with the same Key can share their outputs.
type StepResult struct {
	Key             string // see workflow.ResultKey
	RunID           string
	Number          uint64
	Step            string
	Attempt         uint32
	Outputs         map[string]string // read-only; nil for a step that has not started
	Metrics         map[string]float64
	MetricSummaries map[string]*weirv1.MetricSummary
	// Hyperparameters is the digest in Step.hyperparameters.
	Hyperparameters string
	// Software is the digest of the software that computed Outputs, if the result depends on it.
	Software string
	// Inline lists the outputs of a command that must not be references to the blob store. Only CacheCandidates sets
	// it.
	Inline []string
}

// CacheCandidates returns the waiting gangs whose steps have not started and may take their outputs from the step
// cache. ids holds all of them. results omits the ones in known.
func CacheCandidates(m *state.Machine, gangs []schedule.Gang, known map[string]bool) (ids map[string]bool, results []StepResult) {
	ids = make(map[string]bool)
	for _, gang := range gangs {
		run, name, _ := strings.Cut(gang.Key, "/")
		step := proc.FindStep(m.RunByID(run), name)
		if step == nil || !step.Reuse || step.State != weirv1.StepState_STEP_STATE_QUEUED || !proc.IsUntouched(step) {
			continue
		}
		id := fmt.Sprintf("%s/%d", gang.Key, step.Attempt)
		ids[id] = true
		if known[id] {
			continue
		}
		if r := resultOf(m, run, step); r != nil {
			if workflow.TraitsOf(step.Operator).RunsCommand {
				r.Inline = inlineOutputs(m, m.RunByID(run))
			}
			results = append(results, *r)
		}
	}
	return ids, results
}

// CacheableResult returns the result of a step for the step cache, if the step succeeded without a cache hit and is
// cacheable.
func CacheableResult(m *state.Machine, run, name string) (StepResult, bool) {
	step := proc.FindStep(m.RunByID(run), name)
	if step == nil || step.State != weirv1.StepState_STEP_STATE_SUCCEEDED || step.ReusedFrom != "" || step.Stream != nil {
		return StepResult{}, false
	}
	if step.NotExact != nil || workflow.HadChangingInput(step) { // Another run with the same key would get another result.
		return StepResult{}, false
	}
	r := resultOf(m, run, step)
	if r == nil {
		return StepResult{}, false
	}
	if workflow.RecordsSoftware(step) {
		r.Software = step.Software.GetDigest()
		if r.Software == "" || step.Software.Mixed {
			return StepResult{}, false
		}
	}
	r.Outputs = step.Outputs
	r.Metrics, r.MetricSummaries = step.Metrics, step.MetricSummaries
	r.Hyperparameters = step.Hyperparameters.GetDigest()
	return *r, true
}

// resultOf returns the cache key and identity of a step of the run with the given id, or nil if it has no key.
func resultOf(m *state.Machine, id string, step *weirv1.Step) *StepResult {
	run := m.RunByID(id)
	if key := workflow.ResultKey(run, step); key != "" {
		if run.Team != "" && run.Team != rbac.DefaultTeam { // Each team has its own cache.
			sum := sha256.Sum256([]byte(run.Team + "/" + key))
			key = hex.EncodeToString(sum[:])
		}
		return &StepResult{Key: key, RunID: id, Number: run.Number, Step: step.Name, Attempt: step.Attempt}
	}
	return nil
}
