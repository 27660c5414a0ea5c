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

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/audit"
	"github.com/weir-ml/weir/coordinator/internal/leader"
	"github.com/weir-ml/weir/coordinator/internal/reconcile"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/apijson"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/slurm"
)

// Auditor notes calls that change something, and calls that are refused.
type Auditor struct {
	*audit.Trail
	term *leader.Term

	mu sync.Mutex // guards told
	// lastRefused has when somebody was last noted as refused, so that a program that tries again and again does not fill the store.
	lastRefused map[string]time.Time
}

// refusalInterval is how long the same refusal is not noted again, and maxRefusals how many are remembered.
const (
	refusalInterval = time.Minute
	maxRefusals     = 10_000
)

// NewAuditor returns the auditor for a term. It continues the log where the replicated state says that it ends.
func NewAuditor(t *leader.Term) *Auditor {
	var end *weirv1.AuditMark
	var backlog *weirv1.AuditBacklog
	t.View(func(m *state.Machine) { end, backlog = m.AuditMark(), m.AuditBacklog() })
	mark := func(ctx context.Context, end *weirv1.AuditMark) error {
		if !t.Has(state.RuleAccess) {
			return nil
		}
		return ChangeAccess(ctx, t, &weirv1.AccessChange{Change: &weirv1.AccessChange_Audited{Audited: proto.CloneOf(end)}})
	}
	noted := &Auditor{term: t, lastRefused: make(map[string]time.Time)}
	if t.Blobs().Store != nil { // In some tests there is none.
		noted.Trail = audit.New(t.Blobs(), end, mark, t.Logger())
		noted.Replicate(backlog, func(ctx context.Context, update *weirv1.AuditBacklog) error {
			if !t.Has(state.RuleLogArchive) {
				return errors.New("not all coordinators are upgraded")
			}
			_, err := t.Execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_AuditBacklog{AuditBacklog: update}})
			return err
		})
	}
	return noted
}

func (t *Auditor) recordOf(ctx context.Context, who Identity, user, method string, err error) *weirv1.AuditRecord {
	record := &weirv1.AuditRecord{
		Time: timestamppb.Now(), Person: user, Token: who.Token, Team: Truncate(who.Caller.Team), Address: originOf(ctx, t.term), Action: path.Base(method),
	}
	if err != nil {
		record.Problem = Truncate(status.Convert(err).Message())
	}
	return record
}

// Run writes what is noted until ctx ends.
func (t *Auditor) Run(ctx context.Context) {
	if t.Trail != nil {
		t.Trail.Run(ctx)
	}
}

// RecordCall notes a call that was let in.
func (t *Auditor) RecordCall(ctx context.Context, method string, request, response any, err error) {
	who := CallOf(ctx)
	if t.Trail == nil || status.Code(err) == codes.Unavailable { // The next leader gets it again.
		return
	}
	if asked, ok := request.(*weirv1.AdmitTerminalRequest); ok && asked.GetAsk() {
		return // It changes nothing yet.
	}
	record := t.recordOf(ctx, who.Identity, who.User, method, err)
	record.Subject = subjectOf(request, response)
	t.Add(record)
	if err == nil && reconcile.IsRevocation(record.Action) {
		t.persist(ctx, who.Term)
	}
}

// persist waits until the store has the audit log and the Raft log so far, so that no restore undoes a revocation
// that was acknowledged. A revocation must work without the store too, so this gives up after ArchiveTimeout.
func (t *Auditor) persist(ctx context.Context, term *leader.Term) {
	limit := leader.ArchiveTimeout
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := errors.Join(t.Write(ctx), term.LogArchive().Flush(ctx)); err != nil {
		term.Logger().Warn("a revocation is not in the blob store yet; a restore would undo it", "error", err)
	}
}

// RecordRefusal notes a call that was not let in.
func (t *Auditor) RecordRefusal(ctx context.Context, who Identity, method string, request any, err error) {
	if t.Trail == nil {
		return
	}
	record := t.recordOf(ctx, who, who.Caller.Name, method, err)
	if record.Person == "" && who.Role != "" {
		record.Person = string(who.Role)
	}
	record.Subject = subjectOf(request, nil)
	key, now := strings.Join([]string{record.Person, record.Token, record.Address, record.Action}, " "), time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if now.Sub(t.lastRefused[key]) < refusalInterval {
		return
	}
	if len(t.lastRefused) >= maxRefusals {
		clear(t.lastRefused)
	}
	t.lastRefused[key] = now
	t.Add(record)
}

// subjects are the fields of requests that say what a call is about. All others may hold whole specs, values of secrets, or tokens.
var subjects = []protoreflect.Name{
	"kind", "run", "run_id", "step", "deployment", "name", "model", "node", "team", "member", "person", "schedule", "alias", "version", "action", "id", "role", "removed",
}

// maxSubject is more than names have.
const maxSubject = 300

// Truncate shortens text to the length that the audit log keeps.
func Truncate(text string) string {
	if len(text) > maxSubject {
		return strings.ToValidUTF8(text[:maxSubject], "") + "…"
	}
	return text
}

// subjectOf says what a call was about, such as "run 12" or "team vision, member anna".
func subjectOf(request, response any) string {
	if subject := jobSubject(request, response); subject != "" {
		return subject
	}
	var parts []string
	if m, ok := request.(proto.Message); ok {
		m := m.ProtoReflect()
		for _, name := range subjects {
			field := m.Descriptor().Fields().ByName(name)
			if field == nil || field.IsList() || field.IsMap() || field.Kind() == protoreflect.MessageKind || field.Kind() == protoreflect.BytesKind || !m.Has(field) {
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
			parts = append(parts, "right "+rbac.Right(m.Get(field).Enum()).String())
		}
	}
	switch request := request.(type) {
	case *weirv1.JoinClusterRequest:
		parts = append(parts, "coordinator "+request.GetCoordinator().GetId())
	case *weirv1.DeployRequest:
		for _, settings := range request.GetDeployments() {
			var asked struct{ Model, Name string }
			if err := json.Unmarshal([]byte(settings), &asked); err == nil { // The problem says so of others.
				name, _, _ := strings.Cut(asked.Model, "@")
				parts = append(parts, "model "+asked.Model+" as "+cmp.Or(asked.Name, name))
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
	case *weirv1.SetStoreQuotaResponse:
		if request, ok := request.(*weirv1.SetStoreQuotaRequest); ok {
			parts = append(parts, fmt.Sprintf("quota %d bytes", request.GetBytes()))
		}
	case *weirv1.AddVersionResponse:
		if made := response.GetVersion(); made != nil {
			parts = append(parts, fmt.Sprintf("version %d", made.Version))
		}
	case *weirv1.PutScheduleResponse:
		if schedule := response.GetSchedule(); schedule != nil {
			parts = append(parts, "schedule "+schedule.Name)
		}
	case *weirv1.AdmitTerminalResponse:
		parts = append(parts, "terminal on "+response.GetHost())
	case *weirv1.CreateTokenResponse:
		if about := response.GetAbout(); about != nil {
			parts = append(parts, "token "+about.Id)
		}
	}
	return Truncate(strings.Join(parts, ", "))
}

// jobSubject names for the audit trail the jobs that a call is about; it is empty for other calls.
func jobSubject(request, response any) string {
	const named = 20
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
	for _, id := range change.Jobs[:min(len(change.Jobs), named)] {
		subject += ", run " + slurm.JobID{Number: id.GetId(), Indices: id.GetIndices()}.String()
	}
	return Truncate(subject)
}

// ChangeAccess commits a change of users, teams, tokens or the audit mark.
func ChangeAccess(ctx context.Context, t *leader.Term, change *weirv1.AccessChange) error {
	if somebody := change.GetGrant().GetPerson(); somebody != nil {
		if problem := state.PersonProblem(somebody.Name); problem != "" {
			return status.Error(codes.InvalidArgument, problem)
		}
	}
	_, err := t.Execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_ChangeAccess{ChangeAccess: change}})
	return err
}
