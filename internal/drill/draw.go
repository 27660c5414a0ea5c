package drill

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/weir-ml/weir/internal/fault"
)

// Shape is what an undisturbed training has shown of itself.
type Shape struct {
	Workers, Servers, Nodes int
	// Copies is how many copies its partitions have.
	Copies   int
	Versions uint64
	// Reached has the points that processes of a role have reached, each with the version at which they first did.
	Reached map[fault.Role]map[fault.Point]uint64
	// Own says that the cluster was started for the drill: its agents and coordinators may suffer too.
	Own bool
}

// Blow is what happens at one time. The next blow waits until the training has recovered.
type Blow struct {
	Faults []Fault
	// First faults are told to processes before they start, with the training.
	First bool
}

// Version is the one from which on the blow falls.
func (b Blow) Version() uint64 { return b.Faults[0].Version }

// OnTasks reports whether the blow hits processes of the training alone. These know its versions; agents and coordinators are told when it is time.
func (b Blow) OnTasks() bool {
	return !slices.ContainsFunc(b.Faults, func(f Fault) bool { return f.Role == fault.Agent || f.Role == fault.Coordinator })
}

// Lasts is how long the blow takes at least, with a moment in which a process that was late is used again.
func (b Blow) Lasts() (longest time.Duration) {
	const moment = 300 * time.Millisecond
	for _, f := range b.Faults {
		if f.For > 0 || f.Role == fault.Agent || f.Role == fault.Coordinator {
			longest = max(longest, f.For+moment)
		}
	}
	return longest
}

// Next stands in Fault.Process for the successor of the process that is there when the fault is due.
const Next = -1

// joining are points that a server reaches when it takes the place of another one, and helping those of the servers that help it.
var (
	joining = []fault.Point{
		fault.AssignmentReceived, fault.AssignmentInForce, fault.PartitionsLoaded, fault.SnapshotReceived, fault.PeerConnected,
		fault.RecordsOpened, fault.ReplicasReceived, fault.ServersConnected, fault.VersionFound, fault.VersionRead,
	}
	helping = []fault.Point{
		fault.SnapshotAsked, fault.SnapshotHalfSent, fault.SnapshotSent, fault.CopyJoined, fault.CopyReported,
		fault.CopyListed, fault.CopyGivenUp, fault.Promoted,
	}
	// beginning are points from before a process can be told of anything, and ending those after which there is no time to do so.
	beginning = []fault.Point{fault.ServerStarted, fault.WorkerStarted}
	ending    = []fault.Point{fault.LastVersion, fault.OutputsMade}
	// speaking are points of the worker with replica 0, which speaks for all.
	speaking = []fault.Point{
		fault.CheckpointWished, fault.DigestComputed, fault.DigestReported, fault.ProgressTold, fault.PointsCollected, fault.PointsWritten,
		fault.VersionScored, fault.LastVersion, fault.OutputsMade,
	}
	// replacing are points that agents and coordinators reach when a process is replaced. A training that goes on brings them to none of rare.
	replacing = []fault.Point{
		fault.OrderReceived, fault.FolderMade, fault.TaskStarted, fault.TaskEnded, fault.StatusReported, fault.StatusKept,
		fault.StepPlaced, fault.TaskJoined, fault.AssignmentSent,
	}
	rare = []fault.Point{
		fault.AgentStarted, fault.AgentJoined, fault.CoordinatorStarted, fault.LeadershipBegun, fault.SnapshotTaken, fault.AccusationHeard,
	}
)

// Draw returns all blows of a plan. Equal seeds give equal blows. skipped names what this training or this cluster cannot show.
func (p *Plan) Draw(seed uint64, shape Shape) (blows []Blow, skipped []string) {
	for _, f := range p.Faults {
		if reason := shape.lacks(f); reason != "" {
			skipped = append(skipped, f.String()+": "+reason)
			continue
		}
		if last := len(blows) - 1; last >= 0 && blows[last].Faults[0].Version == f.Version && !blows[last].First {
			blows[last].Faults = append(blows[last].Faults, f)
			continue
		}
		blows = append(blows, Blow{Faults: []Fault{f}, First: f.Process == 1 || slices.Contains(beginning, f.Point) || slices.Contains(ending, f.Point)})
	}
	random := rand.New(rand.NewPCG(seed, 0))
	if p.Each != "" {
		var left []string
		for _, place := range fault.Places() {
			for _, role := range place.Roles {
				f := Fault{Role: role, Fault: fault.Fault{Kind: p.Each, Point: place.Point, For: p.lasts(p.Each, random)}}
				if reason := shape.lacks(f); reason != "" {
					left = append(left, string(role)+"@"+string(place.Point)+": "+reason)
					continue
				}
				blows = append(blows, shape.blow(f, random))
			}
		}
		skipped = append(skipped, left...)
	}
	if p.Random.Faults == 0 {
		return blows, skipped
	}
	targets, left := p.targets(shape)
	if skipped = append(skipped, left...); len(targets) == 0 {
		return blows, skipped
	}
	var drawn []Blow
	for range p.Random.Faults {
		f := pick(random, pick(random, pick(random, targets)))
		f.For = p.lasts(f.Kind, random)
		if p.Every() == 0 {
			f.Version = 1 + random.Uint64N(max(shape.Versions*9/10, 1))
		}
		b := shape.blow(f, random)
		if b.First { // There is one beginning.
			b.First, b.Faults[0].Point = false, fault.Published
		}
		drawn = append(drawn, b)
	}
	slices.SortStableFunc(drawn, func(a, b Blow) int { return int(a.Faults[0].Version) - int(b.Faults[0].Version) })
	return append(blows, drawn...), skipped
}

// targets returns the entries of Random.Roles that some fault can hit, each with its possible faults by entry of
// Random.Kinds. Role, kind and point are drawn in this order, so that the lists of the plan give the shares, however many
// points a role has.
func (p *Plan) targets(shape Shape) (targets [][][]Fault, skipped []string) {
	for _, role := range p.Random.Roles {
		var byKind [][]Fault
		reason := "the role reaches none of the fault points"
		for _, kind := range p.Random.Kinds {
			var possible []Fault
			for _, place := range fault.Places() {
				if !place.In(role) || len(p.Random.Points) > 0 && !slices.Contains(p.Random.Points, place.Point) {
					continue
				}
				f := Fault{Role: role, Fault: fault.Fault{Kind: kind, Point: place.Point}}
				if reason = shape.lacks(f); reason == "" {
					possible = append(possible, f)
				}
			}
			if len(possible) > 0 {
				byKind = append(byKind, possible)
			}
		}
		if len(byKind) > 0 {
			targets = append(targets, byKind)
		} else if note := "random faults for role " + string(role) + ": " + reason; !slices.Contains(skipped, note) {
			skipped = append(skipped, note)
		}
	}
	return targets, skipped
}

func pick[T any](random *rand.Rand, list []T) T { return list[random.IntN(len(list))] }

func (p *Plan) lasts(kind fault.Kind, random *rand.Rand) time.Duration {
	if !kind.Lasts() {
		return 0
	}
	return time.Duration(1+random.Int64N(max(p.Random.ForMS, 1))) * time.Millisecond
}

// lacks says why a fault cannot happen here; empty if it can.
func (s Shape) lacks(f Fault) string {
	if points := f.Kind.Points(); points != nil && !slices.Contains(points, f.Point) {
		return "this kind of fault is not possible at this injection point"
	}
	if f.Role == fault.Agent || f.Role == fault.Coordinator {
		switch {
		case !s.Own:
			return "agent and coordinator faults need --local"
		case f.Role == fault.Agent && f.Index >= s.Nodes:
			return "no such node"
		case f.Kind != fault.Kill && f.Kind != fault.Stop && f.Kind != fault.Delay:
			return "agents and coordinators support only the fault kinds 'kill', 'stop' and 'delay'"
		case slices.Contains(rare, f.Point):
			return "a training job does not reach this point"
		}
		return ""
	}
	if !s.has(f.Role, f.Index) {
		return "the training job has no such process"
	}
	if role, index, err := fault.ParsePeer(f.Peer); err == nil && !s.has(role, index) {
		return "the training job has no " + f.Peer
	}
	if place, _ := fault.Find(f.Point); place.Only == fault.WithCopies && s.Copies < 2 {
		return "the partitions have only one copy"
	} else if s.Copies < 3 && slices.Contains(helping, f.Point) {
		return "needs three copies of each partition: one copy is already missing at this point, so the fault could destroy the last one"
	} else if place.Only == fault.WithCopies && (slices.Contains(joining, f.Point) || slices.Contains(helping, f.Point)) {
		return "" // It is reached when a process was lost.
	}
	if _, reached := s.Reached[f.Role][f.Point]; !reached {
		return "the training job does not reach this point"
	}
	return ""
}

func (s Shape) has(role fault.Role, index int) bool {
	return role == fault.Server && index < s.Servers || role == fault.Worker && index < s.Workers
}

// peers returns the processes from which the target of a fault receives messages.
func (s Shape) peers(f Fault) (peers []string) {
	for i := range s.Servers {
		if f.Role == fault.Worker || i != f.Index {
			peers = append(peers, fmt.Sprintf("%s/%d", fault.Server, i))
		}
	}
	for i := 0; f.Role == fault.Server && i < s.Workers; i++ {
		peers = append(peers, fmt.Sprintf("%s/%d", fault.Worker, i))
	}
	return peers
}

// blow gives a fault a process, and whatever has to happen before.
func (s Shape) blow(f Fault, random *rand.Rand) Blow {
	switch f.Role {
	case fault.Server:
		f.Index = random.IntN(s.Servers)
	case fault.Worker:
		if f.Index = random.IntN(s.Workers); slices.Contains(speaking, f.Point) {
			f.Index = 0
		}
	default:
		f.Index, f.Leader = random.IntN(s.Nodes), f.Role == fault.Coordinator
		if !slices.Contains(replacing, f.Point) {
			return Blow{Faults: []Fault{f}}
		}
		f.Host = f.Role == fault.Agent
		return Blow{Faults: []Fault{f, {Role: fault.Worker, Fault: fault.Fault{Kind: fault.Kill, Point: fault.Published, Version: f.Version}}}}
	}
	if f.Kind == fault.OneWay {
		f.Peer = pick(random, s.peers(f))
	}
	cause := Fault{Role: f.Role, Index: f.Index, Fault: fault.Fault{Kind: fault.Kill, Point: fault.Published, Version: f.Version}}
	switch {
	case slices.Contains(beginning, f.Point), slices.Contains(ending, f.Point):
		f.Process = 1
		return Blow{Faults: []Fault{f}, First: true}
	case slices.Contains(joining, f.Point):
		f.Process = Next
		return Blow{Faults: []Fault{f, cause}}
	case slices.Contains(helping, f.Point) && s.Servers > 1:
		cause.Index = (f.Index + 1) % s.Servers
		return Blow{Faults: []Fault{f, cause}}
	}
	return Blow{Faults: []Fault{f}}
}
