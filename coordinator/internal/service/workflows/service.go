// Package workflows turns workflows into runs. It serves the API methods that check, submit and retry a workflow, manage
// schedules, upload files and inspect datasets. Runner is the leader's loop that starts child runs and scheduled runs.
//
// Handler implements the gRPC methods. Service holds their state for one leader term. Each method starts with newCall,
// whose leader.Term shows only the caller's teams.
package workflows

import (
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/broker"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/internal/outdated"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/coordinator/internal/retention"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/workflow"
)

// Handler implements this package's methods of weirv1.ControlServer.
type Handler struct {
	// ServiceOf returns the Service of the term in which a call was admitted.
	ServiceOf func(context.Context) *Service
}

// Service holds the dependencies and in-memory state of the handlers for one term.
type Service struct {
	finder    *lookup.Finder
	owners    *ownership.Registry
	retention *retention.Manager
	auditor   *auth.Auditor
	files     *broker.FileLocator
	lister    RunLister
	jobs      Jobs

	inspector *inspector
	outdated  *outdated.Checker
}

// New returns the service for a term.
func New(
	finder *lookup.Finder, owners *ownership.Registry, retentionManager *retention.Manager, auditor *auth.Auditor,
	files *broker.FileLocator, lister RunLister, jobs Jobs,
) *Service {
	return &Service{
		finder: finder, owners: owners, retention: retentionManager, auditor: auditor, files: files, lister: lister, jobs: jobs,
		inspector: newInspector(), outdated: outdated.New(),
	}
}

// call is the Service bound to one caller's team-scoped term.
type call struct {
	*leader.Term
	*Service
}

func (h Handler) newCall(ctx context.Context) *call {
	return &call{auth.CallOf(ctx).Term, h.ServiceOf(ctx)}
}

func (c *call) runs() lookup.View { return c.finder.For(c.Term) }

func (c *call) content() ownership.View { return c.owners.For(c.Term) }

// forTeam returns the call scoped to one team. An empty team leaves the scope unchanged.
func (c *call) forTeam(team string) *call { return &call{c.ForTeam(team), c.Service} }

// RunLister lists the caller's runs.
type RunLister interface {
	ListRuns(context.Context, *weirv1.ListRunsRequest) (*weirv1.ListRunsResponse, error)
}

// Jobs handles the runs that are also batch jobs, on behalf of the caller.
type Jobs interface {
	JobControl(context.Context, weirv1.JobKind, *weirv1.JobTerms) (*weirv1.JobControl, error)
	RetryJob(context.Context, *weirv1.Run, *weirv1.RetryRunRequest) (*weirv1.RetryRunResponse, error)
}

// Runner does the work of a Service that no request triggers.
type Runner struct{ c *call }

// NewRunner returns the runner of s for a term.
func NewRunner(t *leader.Term, s *Service) Runner { return Runner{&call{t, s}} }

// Run starts child runs, scheduled runs and turns, enforces timeouts, and inspects and compares datasets until ctx is canceled.
func (r Runner) Run(ctx context.Context) {
	wait.All(ctx, r.c.startChildren, r.c.advanceLoops, r.c.driveSearches, r.c.enforceTimeouts, r.c.runSchedules,
		r.c.runBackfills, r.c.startTurns, r.c.migrateSchedules, func(ctx context.Context) { r.c.inspector.run(ctx, r.c.inspect) },
		func(ctx context.Context) { r.c.outdated.Run(ctx, r.c.Term, r.c.finder) })
}

// FindNeeds lists the local files that a workflow reads, so that a client in any language can upload them.
func (h Handler) FindNeeds(_ context.Context, request *weirv1.FindNeedsRequest) (*weirv1.FindNeedsResponse, error) {
	if err := checkSize(request); err != nil {
		return nil, err
	}
	needs, err := workflow.FindNeeds(request.GetSpecName(), request.GetSpec(), workflow.Options{Inputs: request.GetInputs(), Workflows: request.GetWorkflows()})
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	response := &weirv1.FindNeedsResponse{Workflows: needs.Workflows, Code: needs.Code, Python: needs.Python, AcceptsOrigin: true}
	for _, f := range needs.Files {
		response.Files = append(response.Files, &weirv1.NeededFile{Input: f.Input, Path: f.Path, Default: f.Default, Folder: f.Folder, Whole: f.Whole})
	}
	return response, nil
}

// LocateFiles returns the input files that at least one node lacks, which the client must upload.
func (h Handler) LocateFiles(ctx context.Context, request *weirv1.LocateFilesRequest) (*weirv1.LocateFilesResponse, error) {
	c := h.newCall(ctx)
	// Check now, before the client uploads large files for a submission that would be rejected.
	if err := c.retention.CheckQuota(ctx, c.Team(), ""); err != nil {
		return nil, err
	}
	return &weirv1.LocateFilesResponse{Absent: c.files.Locate(ctx, request.GetFiles())}, nil
}

// StoreObjects stores uploaded chunks. Chunking makes uploads resumable.
func (h Handler) StoreObjects(ctx context.Context, request *weirv1.StoreObjectsRequest) (*weirv1.StoreObjectsResponse, error) {
	if c := h.newCall(ctx); ownership.HasSeveralTeams(c.Term) {
		return new(weirv1.StoreObjectsResponse), c.content().StoreOwned(ctx, request)
	}
	return new(weirv1.StoreObjectsResponse), h.newCall(ctx).content().Store(ctx, request)
}

func (h Handler) FindObjects(ctx context.Context, request *weirv1.FindObjectsRequest) (*weirv1.FindObjectsResponse, error) {
	objects := cas.New(h.newCall(ctx).Blobs())
	objects.InspectSample(ctx, request.GetDigests())
	missing, err := objects.Unusable(ctx, request.GetDigests())
	if c := h.newCall(ctx); err == nil && ownership.HasSeveralTeams(c.Term) {
		// Report other teams' content as missing. Uploading it proves that the caller has more than the digest.
		var unowned []string
		unowned, err = c.forTeam(c.Team()).content().Unowned(ctx, request.GetDigests())
		missing = slices.Compact(slices.Sorted(slices.Values(slices.Concat(missing, unowned))))
	}
	return &weirv1.FindObjectsResponse{Missing: missing}, err
}
