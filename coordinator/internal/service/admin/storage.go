package admin

import (
	"bufio"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/backup"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/gc"
	"github.com/weir-ml/weir/coordinator/internal/storecheck"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// partBytes is the size of the chunks in which a backup is streamed.
const partBytes = 1 << 20

// BackUp streams a consistent snapshot of the state, without blocking new entries.
func (h Handler) BackUp(request *weirv1.BackUpRequest, stream weirv1.Control_BackUpServer) error {
	ctx := stream.Context()
	c := h.newCall(ctx)
	if err := c.Read(ctx, func(*state.Machine) {}); err != nil { // Confirm leadership, so that the snapshot is not stale.
		return err
	}
	frozen, err := c.store.Freeze()
	if err != nil {
		return err
	}
	authority, err := pki.NewAuthority(c.Keyring().Current())
	if err != nil {
		return err
	}
	secret := ""
	if request.GetWithSecret() {
		secret = c.Keyring().Current()
	}
	parts := bufio.NewWriterSize(partWriter{stream}, partBytes)
	about := backup.About{
		Made: time.Now().UTC(), Version: c.Config().Version, Cluster: string(authority.Digest()),
		Storage: c.Config().Storage, Term: c.node.Raft().CurrentTerm(),
	}
	if err := backup.Write(parts, about, secret, frozen); err != nil {
		return err
	}
	if err := parts.Flush(); err != nil {
		return err
	}
	return context.Cause(ctx)
}

// partWriter sends each write as one message of a backup stream.
type partWriter struct{ stream weirv1.Control_BackUpServer }

func (w partWriter) Write(p []byte) (int, error) {
	return len(p), w.stream.Send(&weirv1.BackUpResponse{Part: p})
}

// ShowStore reports what the store holds, by owner and by team, and what PruneStore would delete.
func (h Handler) ShowStore(ctx context.Context, _ *weirv1.ShowStoreRequest) (*weirv1.ShowStoreResponse, error) {
	c := h.newCall(ctx)
	report, err := c.retention.Collector().Do(ctx, gc.DryRun)
	if err != nil {
		return nil, err
	}
	response := &weirv1.ShowStoreResponse{
		Shares: report.Shares, Doomed: report.Garbage, GarbageObjects: report.GarbageObjects, GarbageBytes: report.GarbageBytes,
	}
	var quotas map[string]uint64
	c.ViewAll(func(m *state.Machine) { quotas = m.StoreQuotas() })
	names := slices.AppendSeq(slices.Collect(maps.Keys(report.Teams)), maps.Keys(quotas))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		team := &weirv1.TeamStoreUsage{Team: name, QuotaBytes: quotas[name]}
		if usage := report.Teams[name]; usage != nil {
			team.Objects, team.Bytes = usage.Objects, usage.Bytes
		}
		response.Teams = append(response.Teams, team)
	}
	return response, nil
}

// PruneStore collects garbage now.
func (h Handler) PruneStore(ctx context.Context, _ *weirv1.PruneStoreRequest) (*weirv1.PruneStoreResponse, error) {
	c := h.newCall(ctx)
	report, err := c.retention.Collector().Do(ctx, gc.Prune)
	if err != nil {
		return nil, err
	}
	if report.Incomplete != nil {
		return nil, status.Errorf(codes.FailedPrecondition,
			"nothing was deleted, because the run archive cannot be read: %v; restore the missing file to the blob store", report.Incomplete)
	}
	return &weirv1.PruneStoreResponse{Deleted: report.Garbage, DeletedObjects: report.GarbageObjects, DeletedBytes: report.GarbageBytes}, nil
}

// checkProgressInterval is the time between the messages of CheckStore.
const checkProgressInterval = 2 * time.Second

// CheckStore finds missing and damaged objects.
func (h Handler) CheckStore(_ *weirv1.CheckStoreRequest, stream weirv1.Control_CheckStoreServer) error {
	ctx := stream.Context()
	c := h.newCall(ctx)
	check := &storecheck.Check{Store: c.Blobs(), Cluster: c.retention.Cluster(), Retention: c.Config().Keep, KeepsOutputs: c.Config().KeepsOutputs}
	progressCtx, stopProgress := context.WithCancel(ctx)
	var progress sync.WaitGroup
	progress.Go(func() {
		for wait.Sleep(progressCtx, checkProgressInterval) {
			_ = stream.Send(check.Progress()) // A broken stream also cancels the check.
		}
	})
	result, err := check.Run(ctx)
	stopProgress()
	progress.Wait()
	if err != nil {
		return err
	}
	storecheck.Sample(ctx, c.Term) // A repair clears the alarm at once.
	return stream.Send(result)
}

// SetStoreQuota limits a team's share of the store.
func (h Handler) SetStoreQuota(ctx context.Context, request *weirv1.SetStoreQuotaRequest) (*weirv1.SetStoreQuotaResponse, error) {
	c := h.newCall(ctx)
	entry := &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_SetStoreQuota{SetStoreQuota: request}}
	if err := c.Commit(ctx, entry); err != nil {
		return nil, leader.UserError(err)
	}
	return new(weirv1.SetStoreQuotaResponse), nil
}
