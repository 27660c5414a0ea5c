package admin

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/storecheck"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/security/enroll"
	"github.com/weir-ml/weir/state"
)

const (
	// examineTimeout bounds one diagnostic request to a machine.
	examineTimeout = 12 * time.Second
	// clusterTimeout bounds all checks together, because a call to a directory store cannot be canceled.
	clusterTimeout = 3 * examineTimeout
	// markerTimeout bounds the write and the deletion of the leader's marker.
	markerTimeout = 5 * time.Second
	// maxProbeTargets limits how many nodes each node probes: the next ones in name order. Probing all pairs would be
	// too slow in a large cluster.
	maxProbeTargets = 16
)

// ExamineCluster runs diagnostics on every machine, then checks the connectivity between them, and streams the
// findings.
func (h Handler) ExamineCluster(_ *weirv1.ExamineClusterRequest, stream weirv1.Control_ExamineClusterServer) error {
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	c := h.newCall(ctx)
	var coordinators []*weirv1.Coordinator
	var nodes []*weirv1.Node
	if err := c.Read(ctx, func(m *state.Machine) { coordinators, nodes = m.Coordinators(), m.Nodes() }); err != nil {
		return err
	}
	found := make(chan []*weirv1.Examined)
	report := func(findings ...*weirv1.Examined) {
		select {
		case found <- findings:
		case <-ctx.Done():
		}
	}
	marker, deleteMarker := c.writeStoreMarker(ctx)
	defer deleteMarker()
	var examineWG, nodeWG sync.WaitGroup
	examineWG.Go(func() { report(c.routing.Gateways().Examine()...) })
	examineWG.Go(func() {
		for _, f := range c.servingFindings(time.Now()) {
			report(&weirv1.Examined{About: "cluster", Check: f.About, State: f.State, Text: f.Text})
		}
	})
	examineWG.Go(func() { report(c.examineStore(ctx)...) })
	for _, member := range coordinators {
		examineWG.Go(func() { report(c.examineCoordinator(ctx, member, marker)...) })
	}
	targets := make([]probeTarget, len(nodes))
	for i, node := range nodes {
		nodeWG.Go(func() {
			var findings []*weirv1.Examined
			targets[i], findings = c.examineNode(ctx, node, marker)
			report(findings...)
		})
	}
	go func() { // exits at the latest when ctx is canceled
		defer close(found)
		nodeWG.Wait() // The nodes listen only briefly, so the probes must not wait for the store.
		targets = slices.DeleteFunc(targets, func(target probeTarget) bool { return target.address == "" })
		var probeWG sync.WaitGroup
		for i := range targets {
			probeWG.Go(func() { report(c.checkConnectivity(ctx, targets, i)) })
		}
		probeWG.Go(func() { report(c.checkLeaderConnectivity(ctx, targets)) })
		probeWG.Wait()
		examineWG.Wait()
		report(c.checkIsolation()...)
		report(c.checkDecisions(nodes)...)
		report(c.examineAlarms()...)
	}()
	return sendFindings(ctx, stream, found)
}

// sendFindings streams the findings until found is closed, or clusterTimeout has passed.
func sendFindings(ctx context.Context, stream weirv1.Control_ExamineClusterServer, found <-chan []*weirv1.Examined) error {
	for timeout := time.After(clusterTimeout); ; {
		select {
		case findings, isOpen := <-found:
			if !isOpen {
				return context.Cause(ctx)
			}
			if err := stream.Send(&weirv1.ExamineClusterResponse{Findings: findings}); err != nil {
				return err
			}
		case <-timeout:
			text := fmt.Sprintf("some checks did not finish within %v; the leader's store may be slow", clusterTimeout)
			unfinished := &weirv1.Examined{About: "cluster", Check: "answer", State: enroll.Warning, Text: text}
			return stream.Send(&weirv1.ExamineClusterResponse{Findings: []*weirv1.Examined{unfinished}})
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// nameLeadersStore adds the leader's store to another machine's store errors, because either of the two may have the wrong one.
func (c *call) nameLeadersStore(findings []*weirv1.Examined) {
	for _, f := range findings {
		if f.Check == "store" && f.State == enroll.Error {
			f.Text += fmt.Sprintf(" (the leader, %s, uses %s)", c.Config().ID, c.Blobs().URL)
		}
	}
}

// writeStoreMarker writes the object for Examination.store_marker. Its key is "" if that fails, which the leader's own check reports.
func (c *call) writeStoreMarker(ctx context.Context) (key string, remove func()) {
	if c.Blobs().Store == nil {
		return "", func() {}
	}
	ctx, key = context.WithoutCancel(ctx), enroll.CheckKeyPrefix+rand.Text()
	writeCtx, cancel := context.WithTimeout(ctx, markerTimeout)
	defer cancel()
	if _, err := c.Blobs().Create(writeCtx, key, []byte("weir")); err != nil {
		return "", func() {}
	}
	return key, func() {
		ctx, cancel := context.WithTimeout(ctx, markerTimeout)
		defer cancel()
		_ = c.Blobs().Delete(ctx, key) // A leftover is tiny.
	}
}

// newExamination returns a request for the diagnostics of one machine.
func (c *call) newExamination(marker string) *weirv1.Examination {
	return &weirv1.Examination{Clock: timestamppb.Now(), StoreMarker: marker, StoreKeys: bucket.KeysDigest(c.Config().Credentials)}
}

// examineStore updates the alarm about missing data, and reports a full store.
func (c *call) examineStore(ctx context.Context) []*weirv1.Examined {
	storecheck.Sample(ctx, c.Term)
	if !c.retention.Reserve().IsStoreFull() {
		return nil
	}
	const text = "it is full, so steps wait; free space with 'weir run rm' and 'weir store prune'"
	return []*weirv1.Examined{{About: "cluster", Check: "store", State: enroll.Error, Text: text}}
}

// probeTarget is a node's probe server. It responds with nonce, which proves that the right machine was reached.
type probeTarget struct {
	node, address string
	nonce         uint64
}

func withSubject(kind, name string, findings ...*weirv1.Examined) []*weirv1.Examined {
	for _, f := range findings {
		f.About = kind + " " + name
	}
	return findings
}

// Examine runs diagnostics on this coordinator's machine.
func (h MachineHandler) Examine(ctx context.Context, request *weirv1.Examination) (*weirv1.ExaminationAnswer, error) {
	arrivedAt := time.Now()
	machine := enroll.Machine{Store: h.Blobs.Store, StoreKeys: bucket.KeysDigest(h.Config.Credentials), Dirs: []string{h.Config.Directory}}
	result := &weirv1.ExaminationAnswer{Findings: machine.Diagnose(ctx, request, arrivedAt)}
	release := &weirv1.Examined{Check: "release", State: enroll.OK, Text: h.Config.Version}
	result.Findings = append(result.Findings, release)
	return result, nil
}

// GetMemberStatus returns the status of this coordinator.
func (h MachineHandler) GetMemberStatus(context.Context, *weirv1.GetMemberStatusRequest) (*weirv1.MemberStatus, error) {
	return h.Status(), nil
}

func (c *call) examineCoordinator(ctx context.Context, member *weirv1.Coordinator, marker string) []*weirv1.Examined {
	ctx, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()
	request := c.newExamination(marker)
	if member.Id == c.Config().ID {
		result, _ := MachineHandler{Config: c.Config(), Blobs: c.Blobs()}.Examine(ctx, request) // never fails
		return withSubject("coordinator", member.Id, result.GetFindings()...)
	}
	client, err := c.node.NewClient(member.Address)
	if err != nil {
		return withSubject("coordinator", member.Id, &weirv1.Examined{Check: "answer", State: enroll.Error, Text: err.Error()})
	}
	defer client.Close()
	result, err := client.Examine(ctx, member.Address, request)
	if err != nil {
		return withSubject("coordinator", member.Id,
			&weirv1.Examined{Check: "answer", State: enroll.Error, Text: fmt.Sprintf("no response at %s: %v", member.Address, err)})
	}
	enroll.DiscountDelay(result.Findings, time.Since(request.Clock.AsTime()))
	c.nameLeadersStore(result.Findings)
	for _, f := range result.Findings {
		if f.Check == "release" && f.Text != c.Config().Version {
			f.State, f.Text = enroll.Warning, fmt.Sprintf("%s, but the leader runs %s; finish the upgrade", f.Text, c.Config().Version)
		}
	}
	return withSubject("coordinator", member.Id, result.Findings...)
}

// examineNode runs diagnostics on a node. The target is zero if the node does not respond.
func (c *call) examineNode(ctx context.Context, node *weirv1.Node, marker string) (probeTarget, []*weirv1.Examined) {
	if !node.Connected {
		text := "unreachable since " + node.GetAwaySince().AsTime().Format(time.DateTime) +
			" UTC; start its agent, or remove it with 'weir node rm " + node.Name + "'"
		if node.Stopped {
			text = strings.Replace(text, "unreachable", "agent stopped; disconnected", 1)
		}
		return probeTarget{}, withSubject("node", node.Name, &weirv1.Examined{Check: "answer", State: enroll.Warning, Text: text})
	}
	ctx, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()
	sentAt := time.Now()
	result := c.diagnostics.Examine(ctx, node.Name, c.newExamination(marker))
	if result == nil {
		return probeTarget{}, withSubject("node", node.Name, &weirv1.Examined{Check: "answer", State: enroll.Error, Text: "timed out"})
	}
	enroll.DiscountDelay(result.Findings, time.Since(sentAt))
	c.nameLeadersStore(result.Findings)
	release := &weirv1.Examined{Check: "release", State: enroll.OK, Text: node.Version + ", kernels " + node.CpuClass}
	if node.Version != c.Config().Version {
		release.State, release.Text = enroll.Warning, fmt.Sprintf("%s, but the leader runs %s; finish the upgrade", node.Version, c.Config().Version)
	} else if node.Numerics != c.Config().Numerics {
		release.State, release.Text = enroll.Warning, fmt.Sprintf(
			"has numerics class %s, but new runs require %s; training jobs are not scheduled on this node", node.Numerics, c.Config().Numerics)
	}
	return probeTarget{node.Name, result.Door, result.DoorNumber}, withSubject("node", node.Name, append(result.Findings, release)...)
}

// checkConnectivity has the node targets[from] probe the nodes that follow it.
func (c *call) checkConnectivity(ctx context.Context, targets []probeTarget, from int) *weirv1.Examined {
	var others []probeTarget
	for i := 1; i < len(targets) && i <= maxProbeTargets; i++ {
		others = append(others, targets[(from+i)%len(targets)])
	}
	name := targets[from].node
	if len(others) == 0 {
		return withSubject("node", name, &weirv1.Examined{Check: "ports", State: enroll.Unknown, Text: "no other nodes to test"})[0]
	}
	ctx, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()
	result := c.diagnostics.Examine(ctx, name, &weirv1.Examination{Knock: addressesOfTargets(others)})
	if len(result.GetKnocks()) != len(others) {
		return withSubject("node", name, &weirv1.Examined{Check: "ports", State: enroll.Error, Text: "the connectivity check timed out"})[0]
	}
	return withSubject("node", name, connectivityFinding(others, result.Knocks))[0]
}

func (c *call) checkLeaderConnectivity(ctx context.Context, targets []probeTarget) *weirv1.Examined {
	if len(targets) == 0 {
		return withSubject("coordinator", c.Config().ID, &weirv1.Examined{Check: "ports", State: enroll.Unknown, Text: "no nodes to test"})[0]
	}
	return withSubject("coordinator", c.Config().ID, connectivityFinding(targets, enroll.ProbeAll(ctx, c.Config().Dial, addressesOfTargets(targets))))[0]
}

func addressesOfTargets(targets []probeTarget) []string {
	addresses := make([]string, len(targets))
	for i, target := range targets {
		addresses[i] = target.address
	}
	return addresses
}

// connectivityFinding summarizes probe results and names the unreachable nodes.
func connectivityFinding(to []probeTarget, results []*weirv1.Knock) *weirv1.Examined {
	var unreachable []string
	for i, h := range to {
		host, port, _ := net.SplitHostPort(h.address)
		switch {
		case results[i].GetProblem() != "":
			unreachable = append(unreachable, fmt.Sprintf("node %s at %s, port %s (%s)", h.node, host, port, results[i].Problem))
		case results[i].GetNumber() != h.nonce:
			unreachable = append(unreachable, fmt.Sprintf("node %s at %s (a different machine responded)", h.node, host))
		}
	}
	if len(unreachable) > 0 {
		return &weirv1.Examined{
			Check: "ports", State: enroll.Error,
			Text: "cannot reach " + strings.Join(unreachable, ", ") + "; open the task ports of these machines to all nodes and coordinators",
		}
	}
	if len(to) == 1 {
		return &weirv1.Examined{Check: "ports", State: enroll.OK, Text: "can reach the task ports of node " + to[0].node}
	}
	return &weirv1.Examined{Check: "ports", State: enroll.OK, Text: fmt.Sprintf("can reach the task ports of %d nodes", len(to))}
}
