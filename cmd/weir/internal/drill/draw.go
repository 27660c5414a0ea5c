package drill

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/weir-ml/weir/internal/fault"
)

// Shape describes a training job as observed in a fault-free run.
type Shape struct {
	Workers, Servers, Nodes int
	// Copies is the number of copies of each partition.
	Copies   int
	Versions uint64
	// Reached maps each role to the points that its processes reached, with the version of the first visit.
	Reached map[fault.Role]map[fault.Point]uint64
	// OwnsCluster reports that the drill started the cluster, so faults may also target its agents and coordinators.
	OwnsCluster bool
	// UsesGPUs reports that the workers have GPUs.
	UsesGPUs bool
}

// Injection is a set of faults that are injected together. The next injection waits until the job has recovered.
type Injection struct {
	Faults []Fault
	// AtStart is set if the faults are submitted with the job, before its processes start.
	AtStart bool
}

// Version returns the earliest training step at which the injection fires.
func (in Injection) Version() uint64 { return in.Faults[0].Version }

// OnTasks reports whether the injection targets only the job's own processes. These track the version themselves,
// whereas agents and coordinators must be sent a fault when it is due.
func (in Injection) OnTasks() bool {
	return !slices.ContainsFunc(in.Faults, func(f Fault) bool { return f.Role == fault.Agent || f.Role == fault.Coordinator })
}

// CanStart reports whether the injection can be submitted with a job instead of being sent to it.
func (in Injection) CanStart() bool {
	return in.OnTasks() && !slices.ContainsFunc(in.Faults, func(f Fault) bool { return f.Process != 0 })
}

// MinDuration returns the minimum duration of the injection, including a margin for a late process to rejoin.
func (in Injection) MinDuration() (longest time.Duration) {
	const margin = 300 * time.Millisecond
	for _, f := range in.Faults {
		if f.For > 0 || f.Role == fault.Agent || f.Role == fault.Coordinator {
			longest = max(longest, f.For+margin)
		}
	}
	return longest
}

// Next is a Fault.Process value that selects the successor of the process that is running when the fault is due.
const Next = -1

// joinPoints are reached by a process that replaces another, and resyncPoints by the servers that bring a replacement
// up to date.
var (
	joinPoints = []fault.Point{
		fault.AssignmentReceived, fault.AssignmentInForce, fault.PartitionsLoaded, fault.SnapshotReceived, fault.PeerConnected,
		fault.RecordsOpened, fault.ReplicasReceived, fault.ServersConnected, fault.VersionFound, fault.VersionRead,
	}
	resyncPoints = []fault.Point{
		fault.SnapshotAsked, fault.SnapshotHalfSent, fault.SnapshotSent, fault.CopyJoined, fault.CopyReported,
		fault.CopyListed, fault.CopyGivenUp, fault.Promoted,
	}
	// startPoints are reached before a process can receive faults, and endPoints are reached too late for a fault to be
	// sent.
	startPoints = []fault.Point{fault.ServerStarted, fault.WorkerStarted}
	endPoints   = []fault.Point{fault.LastVersion, fault.OutputsMade}
	// chiefPoints are reached only by the worker that runs replica 0.
	chiefPoints = []fault.Point{
		fault.CheckpointWished, fault.DigestComputed, fault.DigestReported, fault.ProgressTold, fault.PointsCollected, fault.PointsWritten,
		fault.VersionScored, fault.LastVersion, fault.OutputsMade,
	}
	// replacePoints are reached by agents and coordinators when a process is replaced. A running job does not trigger
	// rarePoints.
	replacePoints = []fault.Point{
		fault.OrderReceived, fault.FolderMade, fault.TaskStarted, fault.TaskEnded, fault.StatusReported, fault.StatusKept,
		fault.StepPlaced, fault.TaskJoined, fault.AssignmentSent,
	}
	rarePoints = []fault.Point{
		fault.AgentStarted, fault.AgentJoined, fault.CoordinatorStarted, fault.LeadershipBegun, fault.SnapshotTaken, fault.AccusationHeard,
	}
)

// Draw returns all injections of a plan, deterministically for a given seed. skipped lists the faults that are
// impossible for this job or cluster, with the reason.
func (p *Plan) Draw(seed uint64, shape Shape) (injections []Injection, skipped []string) {
	for _, f := range p.Faults {
		if reason := shape.skipReason(f); reason != "" {
			skipped = append(skipped, f.String()+": "+reason)
			continue
		}
		if last := len(injections) - 1; last >= 0 && injections[last].Faults[0].Version == f.Version && !injections[last].AtStart {
			injections[last].Faults = append(injections[last].Faults, f)
			continue
		}
		atStart := f.Process == 1 || slices.Contains(startPoints, f.Point) || slices.Contains(endPoints, f.Point)
		injections = append(injections, Injection{Faults: []Fault{f}, AtStart: atStart})
	}
	random := rand.New(rand.NewPCG(seed, 0))
	if p.Each != "" {
		for _, info := range fault.AllPoints() {
			for _, role := range info.Roles {
				if info.Only == fault.InCommands {
					continue
				}
				f := Fault{Role: role, Fault: fault.Fault{Kind: p.Each, Point: info.Point, For: p.drawDuration(p.Each, random)}}
				if reason := shape.skipReason(f); reason != "" {
					skipped = append(skipped, string(role)+"@"+string(info.Point)+": "+reason)
					continue
				}
				injections = append(injections, shape.injectionFor(f, random))
			}
		}
	}
	if p.Random.Faults == 0 {
		return injections, skipped
	}
	targets, reasons := p.targets(shape)
	skipped = append(skipped, reasons...)
	if len(targets) == 0 {
		return injections, skipped
	}
	var drawn []Injection
	for range p.Random.Faults {
		f := pick(random, pick(random, pick(random, targets)))
		f.For = p.drawDuration(f.Kind, random)
		if p.Interval() == 0 {
			f.Version = 1 + random.Uint64N(max(shape.Versions*9/10, 1))
		}
		b := shape.injectionFor(f, random)
		if b.AtStart { // A job starts only once, so use the default point instead.
			b.AtStart, b.Faults[0].Point = false, fault.Published
		}
		drawn = append(drawn, b)
	}
	slices.SortStableFunc(drawn, func(a, b Injection) int { return int(a.Faults[0].Version) - int(b.Faults[0].Version) })
	return append(injections, drawn...), skipped
}

// targets returns the possible faults, grouped by entry of Random.Roles and then by entry of Random.Kinds, omitting
// empty groups. Role, kind and point are drawn in this order, so the plan's lists determine the probabilities
// regardless of how many points a role has.
func (p *Plan) targets(shape Shape) (targets [][][]Fault, skipped []string) {
	roles := p.Random.Roles
	if roles == nil {
		roles = shape.taskRoles()
	}
	for _, role := range roles {
		var byKind [][]Fault
		reason := "the role reaches none of the fault points"
		for _, kind := range p.Random.Kinds {
			var candidates []Fault
			for _, info := range fault.AllPoints() {
				if !info.HasRole(role) || (len(p.Random.Points) > 0 && !slices.Contains(p.Random.Points, info.Point)) {
					continue
				}
				f := Fault{Role: role, Fault: fault.Fault{Kind: kind, Point: info.Point}}
				reason = shape.skipReason(f)
				if reason == "" {
					candidates = append(candidates, f)
				}
			}
			if len(candidates) > 0 {
				byKind = append(byKind, candidates)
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

func (p *Plan) drawDuration(kind fault.Kind, random *rand.Rand) time.Duration {
	if !kind.NeedsDuration() {
		return 0
	}
	return time.Duration(1+random.Int64N(max(p.Random.ForMS, 1))) * time.Millisecond
}

// skipReason returns why a fault is impossible for this job or cluster, or "" if it is possible.
func (s Shape) skipReason(f Fault) string {
	if info, _ := fault.Find(f.Point); info.Only == fault.InCommands {
		return "this point applies only to a drill of a command"
	}
	if points := f.Kind.Points(); points != nil && !slices.Contains(points, f.Point) {
		return "this kind of fault is not possible at this injection point"
	}
	if f.Kind == fault.GPUError && (f.Role != fault.Worker || !s.UsesGPUs) {
		return noGPUs
	}
	if f.Role == fault.Agent || f.Role == fault.Coordinator {
		switch {
		case !s.OwnsCluster:
			return "agent and coordinator faults need --local"
		case f.Role == fault.Agent && f.Index >= s.Nodes:
			return "no such node"
		case f.Kind != fault.Kill && f.Kind != fault.Stop && f.Kind != fault.Delay:
			return "agents and coordinators support only the fault kinds 'kill', 'stop' and 'delay'"
		case slices.Contains(rarePoints, f.Point):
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
	if info, _ := fault.Find(f.Point); info.Only == fault.WithCopies && s.Copies < 2 {
		return "the partitions have only one copy"
	} else if s.Copies < 3 && slices.Contains(resyncPoints, f.Point) {
		return "needs three copies of each partition: one copy is already missing at this point, so the fault could destroy the last one"
	} else if info.Only == fault.WithCopies && (slices.Contains(joinPoints, f.Point) || slices.Contains(resyncPoints, f.Point)) {
		return "" // Reached only after a process is lost, so the baseline does not show it.
	}
	if _, reached := s.Reached[f.Role][f.Point]; !reached {
		return "the training job does not reach this point"
	}
	return ""
}

func (s Shape) has(role fault.Role, index int) bool {
	return (role == fault.Server && index < s.Servers) || (role == fault.Worker && index < s.Workers)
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

// injectionFor picks a target process for a fault, and adds any kill that is needed to reach its point.
func (s Shape) injectionFor(f Fault, random *rand.Rand) Injection {
	switch f.Role {
	case fault.Server:
		f.Index = random.IntN(s.Servers)
	case fault.Worker:
		f.Index = random.IntN(s.Workers)
		if slices.Contains(chiefPoints, f.Point) {
			f.Index = 0
		}
	default:
		f.Index, f.Leader = random.IntN(s.Nodes), f.Role == fault.Coordinator
		if !slices.Contains(replacePoints, f.Point) {
			return Injection{Faults: []Fault{f}}
		}
		f.Host = f.Role == fault.Agent
		return Injection{Faults: []Fault{f, {Role: fault.Worker, Fault: fault.Fault{Kind: fault.Kill, Point: fault.Published, Version: f.Version}}}}
	}
	if f.Kind == fault.OneWay {
		f.Peer = pick(random, s.peers(f))
	}
	cause := Fault{Role: f.Role, Index: f.Index, Fault: fault.Fault{Kind: fault.Kill, Point: fault.Published, Version: f.Version}}
	switch {
	case slices.Contains(startPoints, f.Point), slices.Contains(endPoints, f.Point):
		f.Process = 1
		return Injection{Faults: []Fault{f}, AtStart: true}
	case slices.Contains(joinPoints, f.Point):
		f.Process = Next
		return Injection{Faults: []Fault{f, cause}}
	case slices.Contains(resyncPoints, f.Point) && s.Servers > 1:
		cause.Index = (f.Index + 1) % s.Servers
		return Injection{Faults: []Fault{f, cause}}
	}
	return Injection{Faults: []Fault{f}}
}
