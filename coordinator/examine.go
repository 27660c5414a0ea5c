package coordinator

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
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/enroll"
)

const (
	// examineTime is how long a machine may take to look at itself.
	examineTime = 12 * time.Second
	// maxKnocks is how many others each node tries to reach: those that follow it by name. All pairs of a large cluster would take long.
	maxKnocks = 16
)

// ExamineCluster lets every machine look at itself, and then at the ways to others.
func (s *controlService) ExamineCluster(_ *weirv1.ExamineClusterRequest, stream weirv1.Control_ExamineClusterServer) error {
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	t := callOf(ctx).term
	var coordinators []*weirv1.Coordinator
	var nodes []*weirv1.Node
	if err := t.read(ctx, func(m *state.Machine) { coordinators, nodes = m.Coordinators(), m.Nodes() }); err != nil {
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
	for _, c := range coordinators {
		looking.Go(func() { tell(t.examineCoordinator(ctx, c)...) })
	}
	houses := make([]house, len(nodes))
	for i, node := range nodes {
		looking.Go(func() {
			var findings []*weirv1.Examined
			houses[i], findings = t.examineNode(ctx, node)
			tell(findings...)
		})
	}
	go func() { // ends with ctx at the latest
		defer close(found)
		looking.Wait()
		houses = slices.DeleteFunc(houses, func(h house) bool { return h.door == "" })
		var knocking sync.WaitGroup
		for i := range houses {
			knocking.Go(func() { tell(t.examineWays(ctx, houses, i)) })
		}
		knocking.Go(func() { tell(t.leaderWays(ctx, houses)) })
		knocking.Wait()
	}()
	for findings := range found {
		if err := stream.Send(&weirv1.ExamineClusterResponse{Findings: findings}); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// house is a node with an open door.
type house struct {
	node, door string
	number     uint64
}

func concerning(kind, name string, findings ...*weirv1.Examined) []*weirv1.Examined {
	for _, f := range findings {
		f.About = kind + " " + name
	}
	return findings
}

// Examine looks at the machine of this coordinator.
func (s *machineService) Examine(ctx context.Context, question *weirv1.Examination) (*weirv1.ExaminationAnswer, error) {
	asked := time.Now()
	machine := enroll.Machine{Store: s.blobs.Store, Folders: []string{s.cfg.Directory}}
	answer := &weirv1.ExaminationAnswer{Findings: machine.Look(ctx, question.GetClock().AsTime(), asked)}
	release := &weirv1.Examined{Check: "release", State: enroll.OK, Text: s.cfg.Version}
	answer.Findings = append(answer.Findings, release)
	return answer, nil
}

func (t *term) examineCoordinator(ctx context.Context, c *weirv1.Coordinator) []*weirv1.Examined {
	ctx, cancel := context.WithTimeout(ctx, examineTime)
	defer cancel()
	question := &weirv1.Examination{Clock: timestamppb.Now()}
	if c.Id == t.cfg.ID {
		answer, _ := (&machineService{Coordinator: t.Coordinator}).Examine(ctx, question) // it has no errors
		return concerning("coordinator", c.Id, answer.GetFindings()...)
	}
	client, err := control.New(control.Config{Addresses: []string{c.Address}, Token: t.ring.current(), Keys: t.papers.keys, Older: t.mayBeOlder, Dial: t.network.Dial})
	if err != nil {
		return concerning("coordinator", c.Id, &weirv1.Examined{Check: "answer", State: enroll.Error, Text: err.Error()})
	}
	defer client.Close()
	answer, err := client.Examine(ctx, c.Address, question)
	if err != nil {
		return concerning("coordinator", c.Id, &weirv1.Examined{Check: "answer", State: enroll.Error, Text: fmt.Sprintf("no response at %s: %v", c.Address, err)})
	}
	for _, f := range answer.Findings {
		if f.Check == "release" && f.Text != t.cfg.Version {
			f.State, f.Text = enroll.Warning, fmt.Sprintf("%s, but the leader runs %s; finish the upgrade", f.Text, t.cfg.Version)
		}
	}
	return concerning("coordinator", c.Id, answer.Findings...)
}

// examineNode returns no house if the node cannot be asked.
func (t *term) examineNode(ctx context.Context, node *weirv1.Node) (house, []*weirv1.Examined) {
	if !node.Connected {
		text := "unreachable since " + node.GetAwaySince().AsTime().Format(time.DateTime) + " UTC; start its agent, or remove it with 'weir node rm " + node.Name + "'"
		if node.Stopped {
			text = strings.Replace(text, "unreachable", "agent stopped; disconnected", 1)
		}
		return house{}, concerning("node", node.Name, &weirv1.Examined{Check: "answer", State: enroll.Warning, Text: text})
	}
	if !slices.Contains(t.examiner.list(), node.Name) {
		return house{}, concerning("node", node.Name, &weirv1.Examined{Check: "answer", State: enroll.Unknown, Text: "the agent runs an older release that does not support diagnostics"})
	}
	ctx, cancel := context.WithTimeout(ctx, examineTime)
	defer cancel()
	answer := t.examiner.ask(ctx, node.Name, &weirv1.Examination{Clock: timestamppb.Now()})
	if answer == nil {
		return house{}, concerning("node", node.Name, &weirv1.Examined{Check: "answer", State: enroll.Error, Text: "timed out"})
	}
	release := &weirv1.Examined{Check: "release", State: enroll.OK, Text: node.Version + ", kernels " + node.CpuClass}
	if node.Version != t.cfg.Version {
		release.State, release.Text = enroll.Warning, fmt.Sprintf("%s, but the leader runs %s; finish the upgrade", node.Version, t.cfg.Version)
	} else if node.Numerics != t.cfg.Numerics {
		release.State, release.Text = enroll.Warning, fmt.Sprintf("has numerics class %s, but new runs require %s; training jobs are not scheduled on this node", node.Numerics, t.cfg.Numerics)
	}
	return house{node.Name, answer.Door, answer.DoorNumber}, concerning("node", node.Name, append(answer.Findings, release)...)
}

// examineWays lets a node connect to the doors of those that follow it.
func (t *term) examineWays(ctx context.Context, houses []house, from int) *weirv1.Examined {
	var others []house
	for i := 1; i < len(houses) && i <= maxKnocks; i++ {
		others = append(others, houses[(from+i)%len(houses)])
	}
	name := houses[from].node
	if len(others) == 0 {
		return concerning("node", name, &weirv1.Examined{Check: "ports", State: enroll.Unknown, Text: "no other nodes to test"})[0]
	}
	ctx, cancel := context.WithTimeout(ctx, examineTime)
	defer cancel()
	answer := t.examiner.ask(ctx, name, &weirv1.Examination{Knock: frontDoors(others)})
	if len(answer.GetKnocks()) != len(others) {
		return concerning("node", name, &weirv1.Examined{Check: "ports", State: enroll.Error, Text: "the connectivity check timed out"})[0]
	}
	return concerning("node", name, judgeWays(others, answer.Knocks))[0]
}

func (t *term) leaderWays(ctx context.Context, houses []house) *weirv1.Examined {
	if len(houses) == 0 {
		return concerning("coordinator", t.cfg.ID, &weirv1.Examined{Check: "ports", State: enroll.Unknown, Text: "no nodes to test"})[0]
	}
	return concerning("coordinator", t.cfg.ID, judgeWays(houses, enroll.KnockAll(ctx, t.network.Dial, frontDoors(houses))))[0]
}

func frontDoors(houses []house) []string {
	doors := make([]string, len(houses))
	for i, h := range houses {
		doors[i] = h.door
	}
	return doors
}

// judgeWays says which of some nodes were not reached.
func judgeWays(to []house, knocks []*weirv1.Knock) *weirv1.Examined {
	var closed []string
	for i, h := range to {
		host, port, _ := net.SplitHostPort(h.door)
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
