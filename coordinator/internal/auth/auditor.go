package auth

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/audit"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/reconcile"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/text/apijson"
	"github.com/weir-ml/weir/slurm"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Auditor records mutating and denied calls in the audit log.
type Auditor struct {
	*audit.Log
	term *leader.Term

	mu sync.Mutex // guards lastDenied
	// lastDenied holds the time of the last record for each caller and method, so that a retry loop cannot fill the
	// store.
	lastDenied map[string]time.Time
}

// Repeated denials are recorded once per denialInterval. maxDenials bounds the size of Auditor.lastDenied.
const (
	denialInterval = time.Minute
	maxDenials     = 10_000
)

// NewAuditor returns the auditor for a term. It continues the audit log from the mark in the replicated state.
func NewAuditor(t *leader.Term) *Auditor {
	var end *weirv1.AuditMark
	var backlog *weirv1.AuditBacklog
	t.View(func(m *state.Machine) { end, backlog = m.Directory().AuditMark(), m.AuditBacklog() })
	mark := func(ctx context.Context, end *weirv1.AuditMark) error {
		return ChangeAccess(ctx, t, &weirv1.AccessChange{Change: &weirv1.AccessChange_Audited{Audited: proto.CloneOf(end)}})
	}
	auditor := &Auditor{term: t, lastDenied: make(map[string]time.Time)}
	if t.Blobs().Store != nil { // nil in some tests
		auditor.Log = audit.New(t.Blobs(), end, mark, t.Logger())
		auditor.Replicate(backlog, func(ctx context.Context, update *weirv1.AuditBacklog) error {
			return t.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_AuditBacklog{AuditBacklog: update}})
		})
	}
	return auditor
}

func (a *Auditor) recordOf(ctx context.Context, id Identity, user, method string, err error) *weirv1.AuditRecord {
	record := &weirv1.AuditRecord{
		Time: timestamppb.Now(), Person: user, Token: id.Token, Team: Truncate(id.Caller.Team), Address: originOf(ctx, a.term), Action: path.Base(method),
	}
	if err != nil {
		record.Problem = Truncate(status.Convert(err).Message())
	}
	return record
}

// Run writes records to the blob store until ctx is canceled.
func (a *Auditor) Run(ctx context.Context) {
	if a.Log != nil {
		a.Log.Run(ctx)
	}
}

// RecordCall records an admitted call and its result. After a revocation, it waits for the record to be stored (LA4).
func (a *Auditor) RecordCall(ctx context.Context, method string, request, response any, err error) {
	id := CallOf(ctx)
	if a.Log == nil || status.Code(err) == codes.Unavailable { // The client retries at the next leader.
		return
	}
	if admit, ok := request.(*weirv1.AdmitTerminalRequest); ok && admit.GetAsk() {
		return // This is only a lookup.
	}
	if joined, ok := response.(*weirv1.JoinClusterResponse); ok && joined.GetUnchanged() {
		return // A restarted coordinator repeats this call until the leader reaches it.
	}
	record := a.recordOf(ctx, id.Identity, id.User, method, err)
	record.Subject = subjectOf(request, response)
	a.Add(record)
	if err == nil && reconcile.IsRevocation(record) {
		a.persist(ctx, id.Term)
	}
}

// persist waits until the audit log and the Raft log have been stored up to this point, so that no restore undoes an
// acknowledged revocation. A revocation must also work while the store is down, so after ArchiveTimeout, persist stops
// waiting and warns the caller.
func (a *Auditor) persist(ctx context.Context, term *leader.Term) {
	limit := leader.ArchiveTimeout
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := errors.Join(a.Write(ctx), term.LogArchive().Flush(ctx)); err != nil {
		term.Logger().Warn("a revocation is not in the blob store yet; a restore would undo it", "error", err)
		const warning = "the change is in effect, but the blob store has not stored it yet, so a restore of the cluster could undo it; " +
			"check the store with 'weir doctor'"
		_ = grpc.SetHeader(ctx, metadata.Pairs(control.WarningKey, warning)) // It fails only if the call has ended.
	}
}

// RecordRefusal records a denied call, unless it repeats a recent one.
func (a *Auditor) RecordRefusal(ctx context.Context, id Identity, method string, request any, err error) {
	if a.Log == nil {
		return
	}
	record := a.recordOf(ctx, id, id.Caller.Name, method, err)
	if record.Person == "" && id.Role != "" {
		record.Person = string(id.Role)
	}
	record.Subject = subjectOf(request, nil)
	key := strings.Join([]string{record.Person, record.Token, record.Address, record.Action}, " ")
	now := time.Now()
	a.mu.Lock()
	defer a.mu.Unlock()
	if now.Sub(a.lastDenied[key]) < denialInterval {
		return
	}
	if len(a.lastDenied) >= maxDenials {
		clear(a.lastDenied)
	}
	a.lastDenied[key] = now
	a.Add(record)
}

// subjectFields is the allowlist of request fields that identify the target of a call. Other fields may contain specs,
// secrets or tokens.
var subjectFields = []protoreflect.Name{
	"kind", "run", "run_id", "step", "deployment", "name", "model", "node", "team", "member",
	"person", "schedule", "alias", "version", "action", "decision", "id", "role", "removed", "keep_join_tokens",
}

// maxSubject is the length in bytes at which a field of a record is truncated. It exceeds any valid name.
const maxSubject = 300

// Truncate shortens text to the length that the audit log keeps.
func Truncate(text string) string { return humanize.Excerpt(text, maxSubject) }

// subjectOf describes the target of a call, such as "run 12" or "team vision, member anna".
func subjectOf(request, response any) string {
	if subject := jobSubject(request, response); subject != "" {
		return subject
	}
	var parts []string
	if m, ok := request.(proto.Message); ok {
		m := m.ProtoReflect()
		for _, name := range subjectFields {
			field := m.Descriptor().Fields().ByName(name)
			isScalar := field != nil && !field.IsList() && !field.IsMap() && field.Kind() != protoreflect.MessageKind
			if !isScalar || field.Kind() == protoreflect.BytesKind || !m.Has(field) {
				continue
			}
			if field.Kind() == protoreflect.BoolKind {
				parts = append(parts, string(name))
				continue
			}
			if field.Kind() == protoreflect.EnumKind {
				parts = append(parts, apijson.Enum(field.Enum(), m.Get(field).Enum()))
				continue
			}
			parts = append(parts, fmt.Sprintf("%s %v", strings.TrimSuffix(string(name), "_id"), m.Get(field)))
		}
		if field := m.Descriptor().Fields().ByName("right"); field != nil && m.Has(field) {
			parts = append(parts, "right "+rbac.Role(m.Get(field).Enum()).String())
		}
	}
	switch request := request.(type) {
	case *weirv1.JoinClusterRequest:
		parts = append(parts, "coordinator "+request.GetCoordinator().GetId())
	case *weirv1.DeployRequest:
		for _, settings := range request.GetDeployments() {
			var deployment struct{ Model, Name string }
			if err := json.Unmarshal([]byte(settings), &deployment); err == nil { // The record's Problem covers invalid JSON.
				name, _, _ := strings.Cut(deployment.Model, "@")
				parts = append(parts, "model "+deployment.Model+" as "+cmp.Or(deployment.Name, name))
			}
		}
	case *weirv1.AddVersionRequest:
		parts = append(parts, request.GetVersion().GetKind()+" "+request.GetVersion().GetName())
	}
	switch response := response.(type) {
	case *weirv1.SubmitRunResponse:
		if run := response.GetRun(); run != nil {
			parts = append(parts, fmt.Sprintf("run %d of %s", run.Number, run.Workflow))
		}
	case *weirv1.RemoveRunResponse: // The request may name the run as "last".
		if numbers := response.GetNumbers(); len(numbers) > 0 {
			parts = []string{fmt.Sprintf("run %d", numbers[0])}
			if len(numbers) > 1 {
				parts = append(parts, fmt.Sprintf("child runs %v", numbers[1:]))
			}
		}
	case *weirv1.DecideApprovalResponse: // The request may name only the parent run.
		if a := response.GetApproval(); a != nil {
			decision := apijson.Enum(a.Approval.Decision.Descriptor(), a.Approval.Decision.Number())
			parts = []string{fmt.Sprintf("run %d, step %s, %s", a.Run, a.Step, decision)}
			if a.RootRun != 0 {
				parts = append(parts, fmt.Sprintf("part of run %d", a.RootRun))
			}
			if a.Approval.Comment != "" {
				parts = append(parts, fmt.Sprintf("comment %q", a.Approval.Comment))
			}
		}
	case *weirv1.SetStoreQuotaResponse:
		if request, ok := request.(*weirv1.SetStoreQuotaRequest); ok {
			parts = append(parts, fmt.Sprintf("quota %d bytes", request.GetBytes()))
		}
	case *weirv1.AddVersionResponse:
		if version := response.GetVersion(); version != nil {
			parts = append(parts, fmt.Sprintf("version %d", version.Version))
		}
	case *weirv1.PutScheduleResponse:
		if schedule := response.GetSchedule(); schedule != nil {
			parts = append(parts, "schedule "+schedule.Name)
		}
	case *weirv1.StartBackfillResponse:
		if b := response.GetBackfill(); b != nil {
			parts = append(parts, b.First.AsTime().Format(time.RFC3339)+" to "+b.Last.AsTime().Format(time.RFC3339))
			if b.Id == 0 {
				parts = append(parts, "dry run")
			}
		}
	case *weirv1.AdmitTerminalResponse:
		parts = append(parts, "terminal on "+response.GetHost())
	case *weirv1.CreateTokenResponse:
		if info := response.GetAbout(); info != nil {
			parts = append(parts, "token "+info.Id)
		}
	}
	return Truncate(strings.Join(parts, ", "))
}

// jobSubject describes the batch jobs that a call affects. It returns "" for other calls.
func jobSubject(request, response any) string {
	const maxJobs = 20
	if submitted, ok := response.(*weirv1.SubmitJobResponse); ok && submitted.GetJob() != nil {
		if request.(*weirv1.SubmitJobRequest).GetTestOnly() {
			return "test only"
		}
		return "run " + strconv.FormatUint(submitted.Job.Id, 10)
	}
	change, ok := request.(*weirv1.ChangeJobsRequest)
	if !ok {
		return ""
	}
	subject := strings.ToLower(strings.TrimPrefix(change.GetChange().GetVerb().String(), "VERB_"))
	for _, id := range change.Jobs[:min(len(change.Jobs), maxJobs)] {
		subject += ", run " + slurm.JobID{Number: id.GetId(), Indices: id.GetIndices()}.String()
	}
	return Truncate(subject)
}

// ChangeAccess commits a change of users, teams, tokens or the audit mark.
func ChangeAccess(ctx context.Context, t *leader.Term, change *weirv1.AccessChange) error {
	if user := change.GetGrant().GetPerson(); user != nil {
		if problem := access.CheckUserName(user.Name); problem != "" {
			return status.Error(codes.InvalidArgument, problem)
		}
	}
	return t.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_ChangeAccess{ChangeAccess: change}})
}
