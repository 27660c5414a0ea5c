package coordinator

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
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
	"github.com/weir-ml/weir/coordinator/internal/reconcile"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/apijson"
	"github.com/weir-ml/weir/internal/security/rbac"
)

// trail notes calls that change something, and calls that are refused.
type trail struct {
	*audit.Trail
	coordinator *Coordinator

	mu sync.Mutex // guards told
	// told has when somebody was last noted as refused, so that a program that tries again and again does not fill the store.
	told map[string]time.Time
}

// repeatPause is how long the same refusal is not noted again, and maxTold how many are remembered.
const (
	repeatPause = time.Minute
	maxTold     = 10_000
)

func newTrail(t *term) *trail {
	var end *weirv1.AuditMark
	var backlog *weirv1.AuditBacklog
	t.store.view(func(m *state.Machine) { end, backlog = m.AuditMark(), m.AuditBacklog() })
	mark := func(ctx context.Context, end *weirv1.AuditMark) error {
		if !t.has(state.RuleAccess) {
			return nil
		}
		return t.changeAccess(ctx, &weirv1.AccessChange{Change: &weirv1.AccessChange_Audited{Audited: proto.CloneOf(end)}})
	}
	noted := &trail{coordinator: t.Coordinator, told: make(map[string]time.Time)}
	if t.blobs.Store != nil { // In some tests there is none.
		noted.Trail = audit.New(t.blobs, end, mark, t.logger)
		noted.Replicate(backlog, func(ctx context.Context, update *weirv1.AuditBacklog) error {
			if !t.has(state.RuleLogArchive) {
				return errors.New("not all coordinators are upgraded")
			}
			_, err := t.execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_AuditBacklog{AuditBacklog: update}})
			return err
		})
	}
	return noted
}

func (t *trail) recordOf(ctx context.Context, who identity, user, method string, err error) *weirv1.AuditRecord {
	record := &weirv1.AuditRecord{
		Time: timestamppb.Now(), Person: user, Token: who.token, Team: brief(who.caller.Team), Address: t.coordinator.originOf(ctx), Action: path.Base(method),
	}
	if err != nil {
		record.Problem = brief(status.Convert(err).Message())
	}
	return record
}

// run writes what is noted until ctx ends.
func (t *trail) run(ctx context.Context) {
	if t.Trail != nil {
		t.Run(ctx)
	}
}

// done notes a call that was let in.
func (t *trail) done(ctx context.Context, method string, request, response any, err error) {
	who := callOf(ctx)
	if t.Trail == nil || status.Code(err) == codes.Unavailable { // The next leader gets it again.
		return
	}
	if asked, ok := request.(*weirv1.AdmitTerminalRequest); ok && asked.GetAsk() {
		return // It changes nothing yet.
	}
	record := t.recordOf(ctx, who.identity, who.user, method, err)
	record.Subject = subjectOf(request, response)
	t.Add(record)
	if err == nil && reconcile.IsRevocation(record.Action) {
		t.persist(ctx, who.term)
	}
}

// persist waits until the store has the audit log and the Raft log so far, so that no restore undoes a revocation
// that was acknowledged. A revocation must work without the store too, so this gives up after storeWait.
func (t *trail) persist(ctx context.Context, leader *term) {
	limit := storeWait
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := errors.Join(t.Write(ctx), leader.shipper.Flush(ctx)); err != nil {
		leader.logger.Warn("a revocation is not in the blob store yet; a restore would undo it", "error", err)
	}
}

// refused notes a call that was not let in.
func (t *trail) refused(ctx context.Context, who identity, method string, request any, err error) {
	if t.Trail == nil {
		return
	}
	record := t.recordOf(ctx, who, who.caller.Name, method, err)
	if record.Person == "" && who.role != "" {
		record.Person = string(who.role)
	}
	record.Subject = subjectOf(request, nil)
	key, now := strings.Join([]string{record.Person, record.Token, record.Address, record.Action}, " "), time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if now.Sub(t.told[key]) < repeatPause {
		return
	}
	if len(t.told) >= maxTold {
		clear(t.told)
	}
	t.told[key] = now
	t.Add(record)
}

// subjects are the fields of requests that say what a call is about. All others may hold whole specs, values of secrets, or tokens.
var subjects = []protoreflect.Name{
	"kind", "run", "run_id", "step", "deployment", "name", "model", "node", "team", "member", "person", "schedule", "alias", "version", "action", "id", "role", "removed",
}

// maxSubject is more than names have.
const maxSubject = 300

func brief(text string) string {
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
	return brief(strings.Join(parts, ", "))
}

// ReadAudit tells who did what, to admins of the cluster all of it and to those of a team what concerns that.
func (s *controlService) ReadAudit(ctx context.Context, request *weirv1.ReadAuditRequest) (*weirv1.ReadAuditResponse, error) {
	who := callOf(ctx)
	return who.term.trail.Find(ctx, audit.Query{ReadAuditRequest: request, Sees: func(record *weirv1.AuditRecord) bool {
		return who.caller.Governs(rbac.Admin) || record.Team != "" && who.caller.May(rbac.Admin, record.Team)
	}})
}
