package models

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/evaluation"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/runs"
	"github.com/weir-ml/weir/state/runs/filter"
	"github.com/weir-ml/weir/state/runs/summary"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// GetReport returns the evaluation report of a step, or the latest one of a model version.
func (h Handler) GetReport(ctx context.Context, request *weirv1.GetReportRequest) (*weirv1.GetReportResponse, error) {
	c := h.newCall(ctx)
	switch {
	case request.GetModel() != "" && request.GetRun() == "" && request.GetStep() == "":
		return c.reportOfVersion(ctx, request.GetModel())
	case request.GetModel() == "" && request.GetRun() != "":
		return c.reportOfStep(ctx, request.GetRun(), request.GetStep())
	}
	return nil, status.Error(codes.InvalidArgument, "set either 'run', optionally with 'step', or 'model'")
}

func (c *call) reportOfStep(ctx context.Context, runName, stepName string) (*weirv1.GetReportResponse, error) {
	run, err := c.runs().Find(ctx, runName)
	if err != nil {
		return nil, err
	}
	if step := lastEvaluation(run, func(step *weirv1.Step) bool { return stepName == "" || step.Name == stepName }); step != nil {
		return c.readReport(ctx, run, step)
	}
	var available []string
	for _, step := range run.Steps {
		if summary.EvaluatedModel(step) != "" {
			available = append(available, step.Name)
		}
	}
	if len(available) > 0 {
		return nil, status.Errorf(codes.NotFound, "run %d has no report of a step %q; steps with a report: %s",
			run.Number, stepName, strings.Join(available, ", "))
	}
	for _, step := range run.Steps {
		if step.Outputs["tokens"] != "" && workflow.TraitsOf(step.Operator).Scores {
			return nil, status.Errorf(codes.NotFound,
				"run %[1]d evaluated a language model, which has no report; 'weir run show %[1]d' lists its loss and perplexity", run.Number)
		}
	}
	if children := runview.ChildrenHint(run); children != "" {
		return nil, status.Errorf(codes.NotFound, "run %d has no evaluation report; %s", run.Number, children)
	}
	return nil, status.Errorf(codes.NotFound,
		"run %d has no evaluation report; an evaluate step writes one when it succeeds, in runs of edition 3 or later", run.Number)
}

// searchedRuns is how many of the newest runs that evaluated a model are searched for the evaluation that ended last.
const searchedRuns = 5

// reportOfVersion searches the run index by the version's digest. This finds evaluations whether they ran before the
// export, in child runs, or in later runs. The index shows only the runs of the caller's teams.
func (c *call) reportOfVersion(ctx context.Context, ref string) (*weirv1.GetReportResponse, error) {
	version, err := c.findVersion(ctx, ref)
	if err != nil {
		return nil, err
	}
	warning, err := c.runs().SyncIndex(ctx)
	if err != nil {
		return nil, err
	}
	latest, err := c.latestReport(ctx, version.Digest)
	if err != nil {
		return nil, err
	}
	label, digests := c.beforeExport(ctx, version)
	for _, digest := range digests {
		found, err := c.latestReport(ctx, digest)
		if err != nil {
			return nil, err
		}
		if hasLabel(found, label) && (latest == nil || latest.EvaluatedAt.AsTime().Before(found.EvaluatedAt.AsTime())) {
			latest = found
		}
	}
	if latest == nil {
		if latest, err = c.carriedReport(ctx, version.Prefix); err != nil {
			return nil, err
		}
	}
	switch {
	case latest == nil && warning != "":
		return nil, status.Errorf(codes.FailedPrecondition, "find the evaluations of %s: %s", ref, warning)
	case latest == nil:
		return nil, status.Errorf(codes.NotFound, "%[1]s@%[2]d has no evaluation report; create one with 'weir model evaluate %[1]s@%[2]d --data TABLE'",
			version.Name, version.Version)
	}
	latest.Model, latest.Version = version.Name, version.Version
	return latest, nil
}

// carriedReport returns the latest report of the original model if the version is a refit, or nil.
func (c *call) carriedReport(ctx context.Context, prefix string) (*weirv1.GetReportResponse, error) {
	refit := c.extrasOf(ctx, prefix).Refit
	if refit == nil {
		return nil, nil
	}
	report, err := c.latestReport(ctx, refit.Of)
	if report != nil {
		report.RefitOf = refit.Of
	}
	return report, err
}

// latestReport returns the latest report of the model with a digest, or nil.
func (c *call) latestReport(ctx context.Context, digest string) (*weirv1.GetReportResponse, error) {
	page, err := c.Archive().List(ctx, runs.Query{Children: true, Limit: searchedRuns, Bytes: evaluation.MaxBytes, Filter: filter.Filter{
		Conditions: []filter.Condition{{Field: filter.EvaluatedModel, Operator: filter.Equal, Values: []filter.Value{{Text: digest, Quoted: true}}}},
		Order:      []filter.Order{{Field: filter.Field{Kind: filter.Attribute, Name: filter.Number}, Descending: true}},
	}})
	if err != nil {
		return nil, err
	}
	var latestRun *weirv1.Run
	var latest *weirv1.Step
	for _, found := range page.Runs {
		run, err := c.runs().LoadBare(ctx, found.Id)
		if err != nil {
			return nil, err
		}
		step := lastEvaluation(run, func(step *weirv1.Step) bool { return summary.EvaluatedModel(step) == digest })
		if step != nil && (latest == nil || endedBefore(latest, step)) {
			latestRun, latest = run, step
		}
	}
	if latest == nil {
		return nil, nil
	}
	return c.readReport(ctx, latestRun, latest)
}

// beforeExport returns the label of an imported version, and its unlabeledDigests.
func (c *call) beforeExport(ctx context.Context, version model.Exported) (label string, digests []string) {
	if version.Runtime == "" {
		return "", nil
	}
	d, err := foreign.Read(ctx, c.Blobs(), version.Prefix)
	if err != nil || d.Signature == nil { // The reports of the version itself do not need the description.
		return "", nil
	}
	return d.Signature.Label, slices.DeleteFunc(unlabeledDigests(*d), func(digest string) bool { return digest == version.Digest })
}

// unlabeledDigests returns the digests that an imported model may have had before an export added a label or a
// reference, which do not affect its predictions.
func unlabeledDigests(d foreign.Description) (digests []string) {
	add := func(signature model.Signature) {
		d.Signature = &signature
		if content, err := d.Marshal(); err == nil {
			digests = append(digests, cas.Digest(content))
		}
	}
	named := *d.Signature
	d.Baseline, d.OutputBaseline = nil, nil
	add(named)
	if named.Label == "" || d.Declared == nil {
		return digests
	}
	named.Label = ""
	add(named)
	if own := *d.Declared; reflect.DeepEqual(own.Inputs, named.Inputs) && slices.Equal(own.Classes, named.Classes) { // Only the label is named.
		own.Decision, d.Declared = named.Decision, nil
		add(own)
	}
	return digests
}

// hasLabel reports whether a report exists and is for the given label. If the label is unknown, any report matches.
func hasLabel(response *weirv1.GetReportResponse, label string) bool {
	var report struct{ Data evaluation.Data }
	return json.Unmarshal([]byte(response.GetReport()), &report) == nil && (label == "" || report.Data.Label == label)
}

// findVersion resolves a model version. A name alone means the latest version.
func (c *call) findVersion(ctx context.Context, ref string) (version model.Exported, err error) {
	if !strings.Contains(ref, "@") {
		ref += "@" + workflow.Latest
	}
	name, ok := workflow.ParseName(ref)
	if !ok || name.OrNone {
		return version, status.Errorf(codes.InvalidArgument, "invalid model %q; expected a name such as digits, digits@3 or digits@champion", ref)
	}
	use, err := leader.Query(ctx, c.Term, func(m *state.Machine) (*weirv1.NameUse, error) { return m.Find(access.KindModel, name) })
	if err != nil {
		return version, leader.UserError(err)
	}
	err = json.Unmarshal([]byte(use.Value), &version)
	return version, err
}

// lastEvaluation returns the step that ended last among the matching steps that have a report, or nil.
func lastEvaluation(run *weirv1.Run, matches func(*weirv1.Step) bool) (last *weirv1.Step) {
	for _, step := range run.Steps {
		if summary.EvaluatedModel(step) != "" && matches(step) && (last == nil || !endedBefore(step, last)) {
			last = step
		}
	}
	return last
}

func endedBefore(a, b *weirv1.Step) bool { return a.EndedAt.AsTime().Before(b.EndedAt.AsTime()) }

func (c *call) readReport(ctx context.Context, run *weirv1.Run, step *weirv1.Step) (*weirv1.GetReportResponse, error) {
	var file cas.File
	var content []byte
	err := json.Unmarshal([]byte(step.Outputs["report"]), &file)
	if err == nil {
		content, err = cas.New(ownership.StoreOfRun(c.Term, run)).Get(ctx, file.Digest, evaluation.MaxBytes)
	}
	if err != nil {
		return nil, fmt.Errorf("read the report of step %s of run %d: %w", step.Name, run.Number, err)
	}
	return &weirv1.GetReportResponse{Report: string(content), Run: run.Number, Step: step.Name, EvaluatedAt: step.EndedAt}, nil
}
