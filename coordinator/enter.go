package coordinator

import (
	"cmp"
	"context"
	"crypto/subtle"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/enroll"
	"github.com/weir-ml/weir/internal/security/pki"
)

// machineService lets machines in, and looks at this one.
type machineService struct {
	weirv1.UnimplementedMachineServiceServer
	*Coordinator
}

// How long a token lets machines in, unless somebody says otherwise. That for coordinators counts once, since it gives away the secret.
const (
	nodeTokenTime        = 24 * time.Hour
	coordinatorTokenTime = time.Hour
)

// CreateJoinToken makes a token with which machines join.
func (s *controlService) CreateJoinToken(ctx context.Context, request *weirv1.CreateJoinTokenRequest) (*weirv1.CreateJoinTokenResponse, error) {
	t := callOf(ctx).term
	if err := t.knows(ctx, state.RuleAccess); err != nil {
		return nil, err
	}
	kept := &weirv1.JoinToken{Role: cmp.Or(request.GetRole(), state.RoleNode), CreatedBy: callOf(ctx).user}
	ttl := nodeTokenTime
	switch kept.Role {
	case state.RoleNode:
	case state.RoleCoordinator:
		ttl, kept.Uses = coordinatorTokenTime, 1
	default:
		return nil, status.Errorf(codes.InvalidArgument, "invalid join role %q; use 'node' or 'coordinator'", kept.Role)
	}
	if request.Ttl != nil {
		ttl = request.Ttl.AsDuration()
	}
	if ttl <= 0 {
		return nil, status.Error(codes.InvalidArgument, "token lifetime: must be positive")
	}
	authority, err := pki.NewAuthority(t.ring.current())
	if err != nil {
		return nil, err
	}
	token := pki.NewToken(authority.Digest())
	kept.Id, kept.Hash, kept.ExpiresAt = token.ID, token.Hash(), timestamppb.New(time.Now().Add(ttl))
	if _, err := t.execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_AddJoinToken{AddJoinToken: kept}}); err != nil {
		return nil, err
	}
	return &weirv1.CreateJoinTokenResponse{Token: token.String(), Coordinators: t.coordinatorsFrom(t.self.Address), ExpiresAt: kept.ExpiresAt}, nil
}

// coordinatorsFrom returns the addresses of all coordinators, and this one first.
func (c *Coordinator) coordinatorsFrom(first string) []string {
	var addresses []string
	c.store.view(func(m *state.Machine) { addresses = addressesOf(m.Coordinators()) })
	addresses = slices.DeleteFunc(addresses, func(address string) bool { return address == first })
	return append([]string{first}, addresses...)
}

// newcomer returns what lets somebody join who has this token, nil if it does not count.
func (c *Coordinator) newcomer(token pki.Token, now time.Time) (found *weirv1.JoinToken) {
	c.store.view(func(m *state.Machine) { found = m.JoinToken(token.ID, now) })
	if found == nil || subtle.ConstantTimeCompare(found.Hash, token.Hash()) != 1 {
		return nil
	}
	return found
}

// Enter lets a machine in that has a token, and greets a node that has joined.
func (s *machineService) Enter(ctx context.Context, request *weirv1.EnterRequest) (*weirv1.EnterResponse, error) {
	t, caller := callOf(ctx).term, callOf(ctx)
	if err := t.knows(ctx, state.RuleAccess); err != nil {
		return nil, err
	}
	machine := &weirv1.JoinedMachine{Role: request.GetRole(), Name: request.GetName(), Token: caller.joinToken.GetId()}
	isNew := caller.role == roleNewcomer
	clock := enroll.LookAtClock(time.Now(), request.GetClock().AsTime())
	switch {
	case isNew && caller.joinToken.GetRole() != request.GetRole():
		return nil, status.Errorf(codes.FailedPrecondition, "this token is for joining as a %s, not as a %s; create the right token with %s",
			caller.joinToken.GetRole(), request.GetRole(), printsToken(request.GetRole()))
	case !isNew && (request.GetRole() != state.RoleNode || caller.node != request.GetName()):
		return nil, status.Errorf(codes.PermissionDenied, "node %q can rejoin only as itself, not as %s %s", caller.node, request.GetRole(), request.GetName())
	case isNew && clock.State == enroll.Error:
		return nil, status.Error(codes.FailedPrecondition, "this machine's clock is wrong: "+clock.Text)
	}
	key, digest, err := pki.ParseKey(request.GetPublicKey())
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	machine.Key = string(digest)
	if request.GetRole() == state.RoleCoordinator {
		return t.enterCoordinator(ctx, request, machine)
	}
	if problem := unfitName(machine.Name); problem != "" {
		return nil, status.Error(codes.InvalidArgument, problem)
	}
	if isNew && t.attendance.speaks(machine.Name) {
		return nil, status.Errorf(codes.AlreadyExists, "node %s already exists and is connected; choose another name with --name", machine.Name)
	}
	response := &weirv1.EnterResponse{Name: machine.Name}
	if clock.State != enroll.OK {
		response.Problems = append(response.Problems, "this machine's clock: "+clock.Text)
	}
	host, problem := t.reach(ctx, request)
	if problem != "" && isNew {
		return nil, status.Error(codes.FailedPrecondition, problem)
	} else if problem != "" {
		response.Problems = append(response.Problems, problem)
	}
	if isNew {
		if err := t.admitMachine(ctx, machine); err != nil {
			return nil, err
		}
	} else if known := t.member(machine.Name); known.GetKey() != machine.Key {
		return nil, status.Errorf(codes.PermissionDenied, "node %s is registered with a different key", machine.Name)
	}
	authority, err := pki.NewAuthority(t.ring.current())
	if err != nil {
		return nil, err
	}
	who := pki.Identity{Role: pki.Node, Name: machine.Name}
	if response.Certificates, err = authority.Issue(key, who, append([]string{machine.Name}, request.GetHosts()...), time.Now()); err != nil {
		return nil, err
	}
	earlier, err := authoritiesOf(t.ring.known())
	if err != nil {
		return nil, err
	}
	// People with a token from before the last change of the secret ask gateways, too.
	if response.Certificates, err = authority.Vouch(response.Certificates, earlier); err != nil {
		return nil, err
	}
	t.attendance.renewed(machine.Name, authority.Digest())
	response.Host = host
	t.describeCluster(response)
	t.logger.Info("node admitted", "node", machine.Name, "host", host, "new", isNew)
	return response, nil
}

// enterCoordinator gives the secret of the cluster away. A certificate is not needed then: whoever has the secret makes his own.
func (t *term) enterCoordinator(ctx context.Context, request *weirv1.EnterRequest, machine *weirv1.JoinedMachine) (*weirv1.EnterResponse, error) {
	if request.GetFormat() < t.format() {
		return nil, status.Error(codes.FailedPrecondition, "this machine's release of Weir is too old for the cluster; install the release that the coordinators run")
	}
	host, problem := t.reach(ctx, request)
	if problem != "" {
		return nil, status.Error(codes.FailedPrecondition, problem)
	}
	if err := t.admitMachine(ctx, machine); err != nil {
		return nil, err
	}
	response := &weirv1.EnterResponse{Host: host, Secret: t.ring.current(), Profile: t.cfg.Profile}
	t.store.view(func(m *state.Machine) { response.Name = m.JoinedWith(machine.Token).GetName() })
	t.describeCluster(response)
	t.logger.Info("coordinator admitted", "coordinator", response.Name, "host", host)
	return response, nil
}

// member returns what the state has of a node with a certificate, or nil.
func (t *term) member(node string) (known *weirv1.JoinedMachine) {
	t.store.view(func(m *state.Machine) { known = m.Member(state.RoleNode, node) })
	return known
}

func (t *term) admitMachine(ctx context.Context, machine *weirv1.JoinedMachine) error {
	_, err := t.execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_MachineJoined{MachineJoined: &weirv1.MachineEntry{Machine: machine}}})
	return err
}

func (t *term) describeCluster(response *weirv1.EnterResponse) {
	for _, pin := range t.papers.pins() {
		response.Authorities = append(response.Authorities, string(pin))
	}
	response.Coordinators = t.coordinatorsFrom(t.self.Address)
	response.Storage, response.Credentials = t.cfg.Storage, t.cfg.Credentials
}

func printsToken(role string) string {
	if role == state.RoleCoordinator {
		return "'weir node token --coordinator'"
	}
	return "'weir node token'"
}

// maxNodeName is more than names of hosts may have.
const maxNodeName = 253

func unfitName(name string) string {
	if name == "" || len(name) > maxNodeName || strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r == '/' || r == 0x7f }) {
		return fmt.Sprintf("invalid node name %q; set --name to letters, digits, dots and dashes", name)
	}
	return ""
}

// reach returns the host at which others reach a machine that enters, or says why there is none. The leader tries it, and one other node.
func (t *term) reach(ctx context.Context, request *weirv1.EnterRequest) (host, problem string) {
	if len(request.GetHosts()) == 0 {
		return "", "this machine did not report an address"
	}
	if len(request.GetDoors()) == 0 {
		return request.Hosts[0], ""
	}
	failures := make([]string, len(request.Hosts)) // by host; "" for one that works
	var trying sync.WaitGroup
	for i, host := range request.Hosts {
		trying.Go(func() {
			doors := doorsAt(host, request.GetDoors())
			failures[i] = closedDoor(doors, enroll.KnockAll(ctx, t.network.Dial, doors), request.GetNumber())
		})
	}
	trying.Wait()
	i := slices.Index(failures, "")
	if i < 0 {
		return "", t.advice(fmt.Sprintf("coordinator %s cannot reach this machine %s", t.cfg.ID, failures[0]), request)
	}
	host = request.Hosts[i]
	other := t.neighbour(request.GetName())
	if other == "" || net.ParseIP(host).IsLoopback() {
		return host, ""
	}
	asking, cancel := context.WithTimeout(ctx, neighbourTime)
	defer cancel()
	doors := doorsAt(host, request.GetDoors())
	answer := t.examiner.ask(asking, other, &weirv1.Examination{Knock: doors})
	if len(answer.GetKnocks()) != len(doors) {
		return host, "" // it has no time, which is not the fault of the one that enters
	}
	if failure := closedDoor(doors, answer.Knocks, request.GetNumber()); failure != "" {
		return host, t.advice(fmt.Sprintf("coordinator %s can reach this machine, but node %s cannot reach it %s", t.cfg.ID, other, failure), request)
	}
	return host, ""
}

// neighbourTime is how long another node may take to try the doors of one that enters.
const neighbourTime = 1800 * time.Millisecond

func doorsAt(host string, ports []uint32) []string {
	doors := make([]string, len(ports))
	for i, port := range ports {
		doors[i] = net.JoinHostPort(host, fmt.Sprint(port))
	}
	return doors
}

// closedDoor names the first door where the number was not read, and why; "" if there is none.
func closedDoor(doors []string, knocks []*weirv1.Knock, number uint64) string {
	for i, knock := range knocks {
		if knock.GetProblem() != "" {
			return fmt.Sprintf("at %s: %s", doors[i], knock.Problem)
		} else if knock.GetNumber() != number {
			return fmt.Sprintf("at %s: a different machine responded", doors[i])
		}
	}
	return ""
}

func (t *term) advice(what string, request *weirv1.EnterRequest) string {
	return fmt.Sprintf("%s; allow the rest of the cluster to connect to ports %s on this machine, or set a reachable address with --host", what, request.GetPorts())
}

// neighbour returns a node that can try the ways to a machine: one that is not on the machine of this coordinator, if there is any.
func (t *term) neighbour(except string) (name string) {
	here, _, _ := net.SplitHostPort(t.self.Address)
	able := t.examiner.list()
	t.store.view(func(m *state.Machine) {
		for _, node := range m.Nodes() {
			if node.Name != except && slices.Contains(able, node.Name) && (name == "" || node.Host != here) {
				name = node.Name
			}
		}
	})
	return name
}
