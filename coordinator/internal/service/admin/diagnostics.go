package admin

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/enroll"
)

const (
	// examineTimeout is how long a machine may take to look at itself.
	examineTimeout = 12 * time.Second
	// maxProbeTargets is how many others each node tries to reach: those that follow it by name. All pairs of a large cluster would take long.
	maxProbeTargets = 16
)

// ExamineCluster lets every machine look at itself, and then at the ways to others.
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
	tell := func(findings ...*weirv1.Examined) {
		select {
		case found <- findings:
		case <-ctx.Done():
		}
	}
	var looking sync.WaitGroup
	for _, member := range coordinators {
		looking.Go(func() { tell(c.examineCoordinator(ctx, member)...) })
	}
	houses := make([]probeTarget, len(nodes))
	for i, node := range nodes {
		looking.Go(func() {
			var findings []*weirv1.Examined
			houses[i], findings = c.examineNode(ctx, node)
			tell(findings...)
		})
	}
	go func() { // ends with ctx at the latest
		defer close(found)
		looking.Wait()
		houses = slices.DeleteFunc(houses, func(target probeTarget) bool { return target.address == "" })
		var knocking sync.WaitGroup
		for i := range houses {
			knocking.Go(func() { tell(c.checkConnectivity(ctx, houses, i)) })
		}
		knocking.Go(func() { tell(c.checkLeaderConnectivity(ctx, houses)) })
		knocking.Wait()
	}()
	for findings := range found {
		if err := stream.Send(&weirv1.ExamineClusterResponse{Findings: findings}); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// probeTarget is a node with an open door.
type probeTarget struct {
	node, address string
	number        uint64
}

func withSubject(kind, name string, findings ...*weirv1.Examined) []*weirv1.Examined {
	for _, f := range findings {
		f.About = kind + " " + name
	}
	return findings
}

// Examine looks at the machine of this coordinator.
func (h MachineHandler) Examine(ctx context.Context, question *weirv1.Examination) (*weirv1.ExaminationAnswer, error) {
	asked := time.Now()
	machine := enroll.Machine{Store: h.Blobs.Store, Folders: []string{h.Config.Directory}}
	answer := &weirv1.ExaminationAnswer{Findings: machine.Look(ctx, question.GetClock().AsTime(), asked)}
	release := &weirv1.Examined{Check: "release", State: enroll.OK, Text: h.Config.Version}
	answer.Findings = append(answer.Findings, release)
	return answer, nil
}

func (c *call) examineCoordinator(ctx context.Context, member *weirv1.Coordinator) []*weirv1.Examined {
	ctx, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()
	question := &weirv1.Examination{Clock: timestamppb.Now()}
	if member.Id == c.Config().ID {
		answer, _ := MachineHandler{Config: c.Config(), Blobs: c.Blobs()}.Examine(ctx, question) // it has no errors
		return withSubject("coordinator", member.Id, answer.GetFindings()...)
	}
	client, err := c.node.NewClient(member.Address)
	if err != nil {
		return withSubject("coordinator", member.Id, &weirv1.Examined{Check: "answer", State: enroll.Error, Text: err.Error()})
	}
	defer client.Close()
	answer, err := client.Examine(ctx, member.Address, question)
	if err != nil {
		return withSubject("coordinator", member.Id, &weirv1.Examined{Check: "answer", State: enroll.Error, Text: fmt.Sprintf("no response at %s: %v", member.Address, err)})
	}
	for _, f := range answer.Findings {
		if f.Check == "release" && f.Text != c.Config().Version {
			f.State, f.Text = enroll.Warning, fmt.Sprintf("%s, but the leader runs %s; finish the upgrade", f.Text, c.Config().Version)
		}
	}
	return withSubject("coordinator", member.Id, answer.Findings...)
}

// examineNode returns no house if the node cannot be asked.
func (c *call) examineNode(ctx context.Context, node *weirv1.Node) (probeTarget, []*weirv1.Examined) {
	if !node.Connected {
		text := "unreachable since " + node.GetAwaySince().AsTime().Format(time.DateTime) + " UTC; start its agent, or remove it with 'weir node rm " + node.Name + "'"
		if node.Stopped {
			text = strings.Replace(text, "unreachable", "agent stopped; disconnected", 1)
		}
		return probeTarget{}, withSubject("node", node.Name, &weirv1.Examined{Check: "answer", State: enroll.Warning, Text: text})
	}
	if !slices.Contains(c.diagnostics.Nodes(), node.Name) {
		return probeTarget{}, withSubject("node", node.Name, &weirv1.Examined{Check: "answer", State: enroll.Unknown, Text: "the agent runs an older release that does not support diagnostics"})
	}
	ctx, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()
	answer := c.diagnostics.Examine(ctx, node.Name, &weirv1.Examination{Clock: timestamppb.Now()})
	if answer == nil {
		return probeTarget{}, withSubject("node", node.Name, &weirv1.Examined{Check: "answer", State: enroll.Error, Text: "timed out"})
	}
	release := &weirv1.Examined{Check: "release", State: enroll.OK, Text: node.Version + ", kernels " + node.CpuClass}
	if node.Version != c.Config().Version {
		release.State, release.Text = enroll.Warning, fmt.Sprintf("%s, but the leader runs %s; finish the upgrade", node.Version, c.Config().Version)
	} else if node.Numerics != c.Config().Numerics {
		release.State, release.Text = enroll.Warning, fmt.Sprintf("has numerics class %s, but new runs require %s; training jobs are not scheduled on this node", node.Numerics, c.Config().Numerics)
	}
	return probeTarget{node.Name, answer.Door, answer.DoorNumber}, withSubject("node", node.Name, append(answer.Findings, release)...)
}

// checkConnectivity lets a node connect to the doors of those that follow it.
func (c *call) checkConnectivity(ctx context.Context, houses []probeTarget, from int) *weirv1.Examined {
	var others []probeTarget
	for i := 1; i < len(houses) && i <= maxProbeTargets; i++ {
		others = append(others, houses[(from+i)%len(houses)])
	}
	name := houses[from].node
	if len(others) == 0 {
		return withSubject("node", name, &weirv1.Examined{Check: "ports", State: enroll.Unknown, Text: "no other nodes to test"})[0]
	}
	ctx, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()
	answer := c.diagnostics.Examine(ctx, name, &weirv1.Examination{Knock: addressesOfTargets(others)})
	if len(answer.GetKnocks()) != len(others) {
		return withSubject("node", name, &weirv1.Examined{Check: "ports", State: enroll.Error, Text: "the connectivity check timed out"})[0]
	}
	return withSubject("node", name, connectivityFinding(others, answer.Knocks))[0]
}

func (c *call) checkLeaderConnectivity(ctx context.Context, houses []probeTarget) *weirv1.Examined {
	if len(houses) == 0 {
		return withSubject("coordinator", c.Config().ID, &weirv1.Examined{Check: "ports", State: enroll.Unknown, Text: "no nodes to test"})[0]
	}
	return withSubject("coordinator", c.Config().ID, connectivityFinding(houses, enroll.KnockAll(ctx, c.Config().Dial, addressesOfTargets(houses))))[0]
}

func addressesOfTargets(houses []probeTarget) []string {
	doors := make([]string, len(houses))
	for i, h := range houses {
		doors[i] = h.address
	}
	return doors
}

// connectivityFinding says which of some nodes were not reached.
func connectivityFinding(to []probeTarget, knocks []*weirv1.Knock) *weirv1.Examined {
	var closed []string
	for i, h := range to {
		host, port, _ := net.SplitHostPort(h.address)
		switch {
		case knocks[i].GetProblem() != "":
			closed = append(closed, fmt.Sprintf("node %s at %s, port %s (%s)", h.node, host, port, knocks[i].Problem))
		case knocks[i].GetNumber() != h.number:
			closed = append(closed, fmt.Sprintf("node %s at %s (a different machine responded)", h.node, host))
		}
	}
	if len(closed) > 0 {
		return &weirv1.Examined{Check: "ports", State: enroll.Error, Text: "cannot reach " + strings.Join(closed, ", ") + "; open the task ports of these machines to all nodes and coordinators"}
	}
	if len(to) == 1 {
		return &weirv1.Examined{Check: "ports", State: enroll.OK, Text: "can reach the task ports of node " + to[0].node}
	}
	return &weirv1.Examined{Check: "ports", State: enroll.OK, Text: fmt.Sprintf("can reach the task ports of %d nodes", len(to))}
}
