package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/liveness"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/enroll"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"
)

const maxDrainReasonBytes = 1000

// DrainNode moves work off a node and stops placing tasks on it.
func (h Handler) DrainNode(ctx context.Context, request *weirv1.DrainNodeRequest) (*weirv1.DrainNodeResponse, error) {
	change := &weirv1.NodeChange{Node: request.GetNode(), Drained: true, Reason: request.GetReason(), User: auth.CallOf(ctx).User}
	if len(change.Reason) > maxDrainReasonBytes {
		return nil, status.Errorf(codes.InvalidArgument, "drain reason: must be at most %d bytes", maxDrainReasonBytes)
	}
	if request.Deadline != nil {
		if request.Deadline.AsDuration() < 0 {
			return nil, status.Error(codes.InvalidArgument, "drain deadline: must not be in the past")
		}
		change.Until = timestamppb.New(time.Now().Add(request.Deadline.AsDuration()))
	}
	node, err := h.newCall(ctx).changeNode(ctx, "", change)
	return &weirv1.DrainNodeResponse{Node: node}, err
}

// UndrainNode returns a drained node to service.
func (h Handler) UndrainNode(ctx context.Context, request *weirv1.UndrainNodeRequest) (*weirv1.UndrainNodeResponse, error) {
	node, err := h.newCall(ctx).changeNode(ctx, "", &weirv1.NodeChange{Node: request.GetNode()})
	return &weirv1.UndrainNodeResponse{Node: node}, err
}

// WithholdGpu withholds one GPU of a node from new tasks, or returns it to service.
func (h Handler) WithholdGpu(ctx context.Context, request *weirv1.WithholdGpuRequest) (*weirv1.WithholdGpuResponse, error) {
	c := h.newCall(ctx)
	change := &weirv1.NodeChange{Node: request.GetNode()}
	switch {
	case request.GetGpu() == "":
		return nil, status.Error(codes.InvalidArgument, "gpu: the id is missing; 'weir node ls -o json' lists the ids")
	case len(request.Reason) > maxDrainReasonBytes:
		return nil, status.Errorf(codes.InvalidArgument, "reason: must be at most %d bytes", maxDrainReasonBytes)
	case request.Release:
		change.ReleaseGpu = request.Gpu
	default:
		change.WithholdGpu = &weirv1.WithheldGpu{Id: request.Gpu, Reason: cmp.Or(request.Reason, "drained by an operator")}
	}
	node, err := c.changeNode(ctx, "", change)
	return &weirv1.WithholdGpuResponse{Node: node}, err
}

// RemoveNode removes a node from the cluster. A connected node must be drained and idle unless Force is set. Its
// certificate is revoked, and its tasks are replaced on other nodes.
func (h Handler) RemoveNode(ctx context.Context, request *weirv1.RemoveNodeRequest) (*weirv1.RemoveNodeResponse, error) {
	c, name := h.newCall(ctx), request.GetNode()
	node := c.findNode(name)
	if node.GetConnected() || request.GetForce() {
		if err := c.expelNode(ctx, node, name, request.GetForce()); err != nil {
			return nil, err
		}
	}
	for start := time.Now(); ; wait.Until(ctx, nil, time.Now().Add(consensus.RetryInterval)) {
		_, err := c.changeNode(ctx, request.GetRequestId(), &weirv1.NodeChange{Node: name, Removed: true})
		if errors.Is(err, rules.ErrNotFound) && node != nil {
			err = nil // Expelling the node already removed it.
		}
		// A forced removal retries until the node's tasks have been replaced.
		if !errors.Is(err, rules.ErrInvalid) || !request.GetForce() || time.Since(start) > removeTimeout || ctx.Err() != nil {
			return &weirv1.RemoveNodeResponse{}, err
		}
	}
}

// removeTimeout is how long a forced removal waits for the last reference to a node to go away.
const removeTimeout = 3 * time.Second

// expelNode revokes a node's membership, closes its stream and marks its tasks as lost.
func (c *call) expelNode(ctx context.Context, node *weirv1.Node, name string, force bool) error {
	if !force && (node.GetTasks() > 0 || node.GetDrainedAt() == nil) {
		return status.Errorf(codes.FailedPrecondition,
			"node %s is in service; drain it first with 'weir node drain %[1]s', or stop all its tasks with --force", name)
	}
	if node.GetConnected() || c.member(name) != nil {
		if _, err := c.changeNode(ctx, "", &weirv1.NodeChange{Node: name, Expelled: true}); err != nil {
			return err
		}
	}
	c.liveness.Heartbeats().Expel(name, status.Errorf(codes.PermissionDenied, "node %s was removed from the cluster", name))
	if node == nil {
		return nil
	}
	return liveness.RecordAgentExit(ctx, c.Term, name, nil)
}

// findNode returns the named node, or nil.
func (c *call) findNode(name string) (found *weirv1.Node) {
	c.View(func(m *state.Machine) {
		for _, node := range m.Nodes() {
			if node.Name == name {
				found = node
			}
		}
	})
	return found
}

// LabelNode sets or removes labels of a node.
func (h Handler) LabelNode(ctx context.Context, request *weirv1.LabelNodeRequest) (*weirv1.LabelNodeResponse, error) {
	c := h.newCall(ctx)
	if len(request.GetLabels()) == 0 {
		return nil, status.Error(codes.InvalidArgument, "no labels specified; use NAME=VALUE to set a label, or NAME- to remove one")
	}
	for name, value := range request.Labels {
		if err := workflow.CheckLabel(name, cmp.Or(value, "none")); err != nil { // An empty value removes the label.
			return nil, status.Error(codes.InvalidArgument, err.Error())
		}
	}
	node, err := c.changeNode(ctx, "", &weirv1.NodeChange{Node: request.GetNode(), Labels: request.Labels})
	return &weirv1.LabelNodeResponse{Node: node}, err
}

// changeNode commits a change and returns the updated node, or nil if it was removed.
func (c *call) changeNode(ctx context.Context, requestID string, change *weirv1.NodeChange) (node *weirv1.Node, err error) {
	if err := c.Commit(ctx, &weirv1.Entry{RequestId: requestID, Command: &weirv1.Entry_ChangeNode{ChangeNode: change}}); err != nil {
		return nil, err
	}
	return c.findNode(change.Node), nil
}

func (h Handler) ListNodes(ctx context.Context, _ *weirv1.ListNodesRequest) (*weirv1.ListNodesResponse, error) {
	response := new(weirv1.ListNodesResponse)
	c := h.newCall(ctx)
	err := c.Read(ctx, func(m *state.Machine) { response.Nodes, response.Closed = m.Nodes(), m.Access().GetTlsOnly() })
	c.routing.Gateways().Mark(response.Nodes)
	for _, node := range response.Nodes {
		node.AwaySince = liveness.AwaySince(node, c.liveness.Heartbeats().Silence(node.Name), time.Now())
	}
	return response, err
}

// MachineHandler implements weirv1.MachineServiceServer. Enter runs on the leader, through Control. Examine
// (diagnostics.go) runs on any coordinator and uses only Config and Blobs.
type MachineHandler struct {
	weirv1.UnimplementedMachineServiceServer
	Control Handler
	Config  leader.Config
	Blobs   *blob.Watched
	Status  func() *weirv1.MemberStatus
}

// Default lifetimes of join tokens. A coordinator token is also single-use, because it reveals the cluster secret.
const (
	nodeTokenTTL        = 24 * time.Hour
	coordinatorTokenTTL = time.Hour
)

// CreateJoinToken creates a token with which nodes or a coordinator join the cluster.
func (h Handler) CreateJoinToken(ctx context.Context, request *weirv1.CreateJoinTokenRequest) (*weirv1.CreateJoinTokenResponse, error) {
	c := h.newCall(ctx)
	stored := &weirv1.JoinToken{Role: cmp.Or(request.GetRole(), access.RoleNode), CreatedBy: auth.CallOf(ctx).User}
	ttl := nodeTokenTTL
	switch stored.Role {
	case access.RoleNode:
	case access.RoleCoordinator:
		ttl, stored.Uses = coordinatorTokenTTL, 1
	default:
		return nil, status.Errorf(codes.InvalidArgument, "invalid join role %q; use 'node' or 'coordinator'", stored.Role)
	}
	if request.Ttl != nil {
		ttl = request.Ttl.AsDuration()
	}
	if ttl <= 0 {
		return nil, status.Error(codes.InvalidArgument, "token lifetime: must be positive")
	}
	authority, err := pki.NewAuthority(c.Keyring().Current())
	if err != nil {
		return nil, err
	}
	token := pki.NewToken(authority.Digest())
	stored.Id, stored.Hash, stored.ExpiresAt = token.ID, token.Hash(), timestamppb.New(time.Now().Add(ttl))
	if err := c.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_AddJoinToken{AddJoinToken: stored}}); err != nil {
		return nil, err
	}
	return &weirv1.CreateJoinTokenResponse{Token: token.String(), Coordinators: c.coordinatorsFrom(c.Config().Address), ExpiresAt: stored.ExpiresAt}, nil
}

// coordinatorsFrom returns the addresses of all coordinators, starting with first.
func (c *call) coordinatorsFrom(first string) []string {
	var addresses []string
	c.ViewAll(func(m *state.Machine) { addresses = fsm.AddressesOf(m.Coordinators()) })
	addresses = slices.DeleteFunc(addresses, func(address string) bool { return address == first })
	return append([]string{first}, addresses...)
}

// Enter enrolls a machine that presents a join token, or renews the certificate of an enrolled node.
func (h MachineHandler) Enter(ctx context.Context, request *weirv1.EnterRequest) (*weirv1.EnterResponse, error) {
	c, caller := h.Control.newCall(ctx), auth.CallOf(ctx)
	machine := &weirv1.JoinedMachine{Role: request.GetRole(), Name: request.GetName(), Token: caller.JoinToken.GetId()}
	isNew := caller.Role == auth.RoleJoining
	clockCheck := enroll.CheckClock(time.Now(), request.GetClock().AsTime())
	switch {
	case isNew && caller.JoinToken.GetRole() != request.GetRole():
		return nil, status.Errorf(codes.FailedPrecondition, "this token is for joining as a %s, not as a %s; create the right token with %s",
			caller.JoinToken.GetRole(), request.GetRole(), tokenCommand(request.GetRole()))
	case !isNew && (request.GetRole() != access.RoleNode || caller.Node != request.GetName()):
		return nil, status.Errorf(codes.PermissionDenied, "node %q can rejoin only as itself, not as %s %s", caller.Node, request.GetRole(), request.GetName())
	case isNew && clockCheck.State == enroll.Error:
		return nil, status.Error(codes.FailedPrecondition, "this machine's clock is wrong: "+clockCheck.Text)
	}
	key, digest, err := pki.ParseKey(request.GetPublicKey())
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	machine.Key = string(digest)
	if request.GetRole() == access.RoleCoordinator {
		return c.enterCoordinator(ctx, request, machine)
	}
	if problem := nodeNameProblem(machine.Name); problem != "" {
		return nil, status.Error(codes.InvalidArgument, problem)
	}
	if isNew && c.liveness.Heartbeats().IsConnected(machine.Name) {
		return nil, status.Errorf(codes.AlreadyExists, "node %s already exists and is connected; choose another name with --name", machine.Name)
	}
	response := &weirv1.EnterResponse{Name: machine.Name}
	if clockCheck.State != enroll.OK {
		response.Problems = append(response.Problems, "this machine's clock: "+clockCheck.Text)
	}
	host, problem := c.reachableHost(ctx, request)
	if problem != "" && isNew {
		return nil, status.Error(codes.FailedPrecondition, problem)
	} else if problem != "" {
		response.Problems = append(response.Problems, problem)
	}
	if isNew {
		if err := c.admitMachine(ctx, machine); err != nil {
			return nil, err
		}
	} else if known := c.member(machine.Name); known.GetKey() != machine.Key {
		return nil, status.Errorf(codes.PermissionDenied, "node %s is registered with a different key", machine.Name)
	}
	authority, err := pki.NewAuthority(c.Keyring().Current())
	if err != nil {
		return nil, err
	}
	identity := pki.Identity{Role: pki.Node, Name: machine.Name}
	hosts, err := c.certifiableHosts(ctx, append([]string{machine.Name}, request.GetHosts()...))
	if err != nil {
		return nil, err
	}
	if host != "" && !slices.Contains(hosts, host) {
		response.Problems = append(response.Problems,
			fmt.Sprintf("the node's certificate omits %s, which is a coordinator's name or not a host name; set another address with --host", host))
	}
	if response.Certificates, err = authority.Issue(key, identity, hosts, time.Now()); err != nil {
		return nil, err
	}
	knownAuthorities, err := keyring.AuthoritiesOf(c.Keyring().Known())
	if err != nil {
		return nil, err
	}
	// Cross-sign, because user tokens from before a secret rotation pin an earlier authority and must still trust the
	// node's gateway.
	if response.Certificates, err = authority.CrossSign(response.Certificates, knownAuthorities); err != nil {
		return nil, err
	}
	c.liveness.Heartbeats().SetAuthority(machine.Name, authority.Digest())
	response.Host = host
	c.describeCluster(response)
	c.Logger().Info("node admitted", "node", machine.Name, "host", host, "new", isNew)
	return response, nil
}

// enterCoordinator enrolls a coordinator. It returns the cluster secret instead of a certificate, since a coordinator
// issues its own.
func (c *call) enterCoordinator(ctx context.Context, request *weirv1.EnterRequest, machine *weirv1.JoinedMachine) (*weirv1.EnterResponse, error) {
	if request.GetFormat() < state.OldestFormat {
		return nil, &control.OldReleaseError{Peer: "this machine"}
	} else if request.GetFormat() < c.Format() {
		return nil, status.Error(codes.FailedPrecondition,
			"this machine's release of Weir is too old for the cluster; install the release that the coordinators run")
	}
	host, problem := c.reachableHost(ctx, request)
	if problem != "" {
		return nil, status.Error(codes.FailedPrecondition, problem)
	}
	if err := c.admitMachine(ctx, machine); err != nil {
		return nil, err
	}
	response := &weirv1.EnterResponse{Host: host, Secret: c.Keyring().Current(), Rotation: c.Keyring().Export(), Profile: c.Config().Profile}
	c.View(func(m *state.Machine) { response.Name = m.Directory().JoinedWith(machine.Token).GetName() })
	c.describeCluster(response)
	c.Logger().Info("coordinator admitted", "coordinator", response.Name, "host", host)
	return response, nil
}

// member returns the enrollment record of a node, or nil.
func (c *call) member(node string) (known *weirv1.JoinedMachine) {
	c.View(func(m *state.Machine) { known = m.Directory().Member(access.RoleNode, node) })
	return known
}

func (c *call) admitMachine(ctx context.Context, machine *weirv1.JoinedMachine) error {
	return c.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_MachineJoined{MachineJoined: &weirv1.MachineEntry{Machine: machine}}})
}

func (c *call) describeCluster(response *weirv1.EnterResponse) {
	for _, pin := range c.certs.Pins() {
		response.Authorities = append(response.Authorities, string(pin))
	}
	response.Coordinators = c.coordinatorsFrom(c.Config().Address)
	response.Storage, response.Credentials = c.Config().Storage, c.Config().Credentials
}

func tokenCommand(role string) string {
	if role == access.RoleCoordinator {
		return "'weir node token --coordinator'"
	}
	return "'weir node token'"
}

// maxNodeName is the maximum length of a DNS name.
const maxNodeName = 253

func nodeNameProblem(name string) string {
	if name == "" || len(name) > maxNodeName || strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r == '/' || r == 0x7f }) {
		return fmt.Sprintf("invalid node name %q; set --name to letters, digits, dots and dashes", name)
	}
	return ""
}

// reachableHost returns the first of a joining machine's hosts that the leader can reach, and has one other node
// confirm it. problem describes a failure of either check.
func (c *call) reachableHost(ctx context.Context, request *weirv1.EnterRequest) (host, problem string) {
	if len(request.GetHosts()) == 0 {
		return "", "this machine did not report an address"
	}
	if len(request.GetDoors()) == 0 {
		return request.Hosts[0], ""
	}
	failures := make([]string, len(request.Hosts)) // by host; "" for one that works
	var wg sync.WaitGroup
	for i, host := range request.Hosts {
		wg.Go(func() {
			addresses := addressesAt(host, request.GetDoors())
			failures[i] = firstUnreachable(addresses, enroll.ProbeAll(ctx, c.Config().Dial, addresses), request.GetNumber())
		})
	}
	wg.Wait()
	i := slices.Index(failures, "")
	if i < 0 {
		return "", c.withFirewallHint(fmt.Sprintf("coordinator %s cannot reach this machine %s", c.Config().ID, failures[0]), request)
	}
	host = request.Hosts[i]
	other := c.neighbor(request.GetName())
	if other == "" || net.ParseIP(host).IsLoopback() {
		return host, ""
	}
	probeCtx, cancel := context.WithTimeout(ctx, neighborTimeout)
	defer cancel()
	addresses := addressesAt(host, request.GetDoors())
	result := c.diagnostics.Examine(probeCtx, other, &weirv1.Examination{Knock: addresses})
	if len(result.GetKnocks()) != len(addresses) {
		return host, "" // The other node did not respond, which is not the joining machine's fault.
	}
	if failure := firstUnreachable(addresses, result.Knocks, request.GetNumber()); failure != "" {
		return host, c.withFirewallHint(fmt.Sprintf("coordinator %s can reach this machine, but node %s cannot reach it %s",
			c.Config().ID, other, failure), request)
	}
	return host, ""
}

// neighborTimeout bounds another node's probe of a joining machine.
const neighborTimeout = 1800 * time.Millisecond

func addressesAt(host string, ports []uint32) []string {
	addresses := make([]string, len(ports))
	for i, port := range ports {
		addresses[i] = net.JoinHostPort(host, fmt.Sprint(port))
	}
	return addresses
}

// firstUnreachable describes the first probe that failed or returned the wrong nonce. It returns "" if all succeeded.
func firstUnreachable(addresses []string, results []*weirv1.Knock, nonce uint64) string {
	for i, result := range results {
		if result.GetProblem() != "" {
			return fmt.Sprintf("at %s: %s", addresses[i], result.Problem)
		} else if result.GetNumber() != nonce {
			return fmt.Sprintf("at %s: a different machine responded", addresses[i])
		}
	}
	return ""
}

func (c *call) withFirewallHint(problem string, request *weirv1.EnterRequest) string {
	return fmt.Sprintf("%s; allow the rest of the cluster to connect to ports %s on this machine, or set a reachable address with --host",
		problem, request.GetPorts())
}

// neighbor selects a node to probe a joining machine, preferably one on a different host than this coordinator. It
// returns "" if there is none.
func (c *call) neighbor(except string) (name string) {
	leaderHost, _, _ := net.SplitHostPort(c.Config().Address)
	capable := c.diagnostics.Nodes()
	c.View(func(m *state.Machine) {
		for _, node := range m.Nodes() {
			if node.Name != except && slices.Contains(capable, node.Name) && (name == "" || node.Host != leaderHost) {
				name = node.Name
			}
		}
	})
	return name
}
