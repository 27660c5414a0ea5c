// Package fault defines fault injection plans for tests, drills and demonstrations. A process consults its Plan at
// named injection points. Without planned faults this costs one comparison, so release builds include the points.
//
// This package only decides which fault fires when; package inject performs the side effects. Start with Plan.At and
// the list in points.go.
package fault

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Kind is the type of a fault.
type Kind string

// The kinds of faults. Each fault fires once, except for a Trace with a duration.
const (
	// Kill terminates the process with SIGKILL. Nothing is flushed or closed, as when a machine fails.
	Kill Kind = "kill"
	// Stop freezes the process with SIGSTOP for the fault's duration.
	Stop Kind = "stop"
	// Memory allocates memory until the process is OOM-killed, up to 64 MiB above its limit. The fault has no effect on a
	// process without a limit.
	Memory Kind = "memory"
	// GPUError logs GPUErrorText and terminates the process, as when its GPU fails.
	GPUError Kind = "gpu-error"
	// Delay blocks the goroutine that reaches the point, while the rest of the process continues.
	Delay Kind = "delay"
	// Partition isolates the process from the rest of its gang for the fault's duration.
	Partition Kind = "partition"
	// OneWay fails one link in one direction for the fault's duration: the process receives nothing from Fault.Peer.
	// Its other links, and its connection to the leader, keep working.
	OneWay Kind = "one-way"
	// Slow adds latency to every message of the process. Loss delays only some messages, like packet loss under TCP.
	Slow Kind = "slow"
	Loss Kind = "loss"
	// Refuse makes the operation at the point fail, once or for the fault's duration.
	Refuse Kind = "refuse"
	// Lose makes the operation at the point report success without performing it.
	Lose Kind = "lose"
	// FlipBit flips one bit in the values that pass the point, to simulate silent data corruption. NaN replaces one of
	// the values with NaN.
	FlipBit Kind = "flip-bit"
	NaN     Kind = "nan"
	// Trace logs an event when the point is first reached. With a duration it stays active, and also logs every gap
	// that is at least that long and longer than usual, and every repeated version. A process can trace only one point
	// continuously.
	Trace Kind = "tell"
)

// GPUErrorText is the line that a GPUError fault logs. The agent classifies it like the output of a real failure.
const GPUErrorText = "injected CUDA error: uncorrectable ECC error encountered"

// Kinds returns the kinds that users can plan.
func Kinds() []Kind {
	return []Kind{Kill, Stop, Memory, Delay, Partition, OneWay, Slow, Loss, Refuse, Lose, FlipBit, NaN, GPUError}
}

// NeedsDuration reports whether a fault of this kind requires a duration.
func (k Kind) NeedsDuration() bool {
	return k == Stop || k == Delay || k == Partition || k == OneWay || k == Slow || k == Loss
}

// Slows reports whether the fault only slows the process down. The process stays responsive, so it keeps its work and
// the training job waits for it.
func (k Kind) Slows() bool { return k == Delay || k == Slow || k == Loss }

// AffectsLinks reports whether the fault disturbs the network between the processes of a job.
func (k Kind) AffectsLinks() bool { return k == Partition || k == OneWay || k == Slow || k == Loss }

// NeedsProcesses reports whether a fault of this kind in a process is impossible in a hosted job, which has only worker 0.
func (k Kind) NeedsProcesses(role Role, index int) bool {
	return k != Trace && (k.AffectsLinks() || role == Server || (role == Worker && index > 0))
}

// Points returns the points at which this kind of fault can fire; nil means all.
func (k Kind) Points() []Point {
	switch k {
	case Refuse:
		return []Point{ChunkWritten, RowsSpilled}
	case Lose:
		return []Point{ChunkWritten}
	case FlipBit, NaN:
		return []Point{Pushing}
	}
	return nil
}

// IsFatal reports whether the fault terminates the process.
func (k Kind) IsFatal() bool { return k == Kill || k == Memory || k == GPUError }

// Fault is a failure to inject into a process.
type Fault struct {
	Kind  Kind
	Point Point
	// Version is the earliest version at which the fault fires. It counts completed training steps, so a point within step
	// n, such as Computed, is reached with n-1.
	Version uint64
	// For is the duration of the fault.
	For time.Duration
	// Peer is the other end of the link of a OneWay fault, as role and index: "ps/1". It matches every process with
	// that role and index.
	Peer string
}

// ParsePeer splits a peer such as "ps/1".
func ParsePeer(peer string) (role Role, index int, err error) {
	name, number, _ := strings.Cut(peer, "/")
	role = Role(name)
	index, err = strconv.Atoi(number)
	if err != nil || index < 0 || number != strconv.Itoa(index) || (role != Server && role != Worker) {
		return "", 0, fmt.Errorf("peer %q: not a server or a worker; write ps/INDEX or worker/INDEX, such as ps/1", peer)
	}
	return role, index, nil
}

// String returns the format that Parse accepts, such as "stop=5s@held:72". A kill at Published has the short form
// "version=72".
func (f Fault) String() string {
	if f.Kind == Kill && f.Point == Published {
		return "version=" + strconv.FormatUint(f.Version, 10)
	}
	kind := string(f.Kind)
	if f.Peer != "" {
		kind += "(" + f.Peer + ")"
	}
	if f.For > 0 {
		kind += "=" + f.For.String()
	}
	return fmt.Sprintf("%s@%s:%d", kind, f.Point, f.Version)
}

// Parse parses a comma-separated list of faults in the format of Fault.String. An empty string yields no faults.
func Parse(text string) ([]Fault, error) {
	if text == "" {
		return nil, nil
	}
	var faults []Fault
	for spec := range strings.SplitSeq(text, ",") {
		f, err := parse(spec)
		if err != nil {
			return nil, err
		}
		faults = append(faults, f)
	}
	return faults, nil
}

func parse(text string) (Fault, error) {
	errSyntax := fmt.Errorf("fault %q: want version=NUMBER or KIND@POINT:VERSION, such as kill@held:72 or stop=5s@pushed:9", text)
	if version, ok := strings.CutPrefix(text, "version="); ok {
		text = "kill@published:" + version
	}
	kind, rest, ok := strings.Cut(text, "@")
	point, number, hasVersion := strings.Cut(rest, ":")
	version, err := strconv.ParseUint(number, 10, 64)
	if !ok || !hasVersion || err != nil {
		return Fault{}, errSyntax
	}
	f := Fault{Point: Point(point), Version: version}
	kind, duration, hasDuration := strings.Cut(kind, "=")
	kind, peer, _ := strings.Cut(kind, "(")
	f.Kind, f.Peer = Kind(kind), strings.TrimSuffix(peer, ")")
	if _, _, err := ParsePeer(f.Peer); f.Kind == OneWay && err != nil {
		return Fault{}, fmt.Errorf("fault %q: %w", text, err)
	} else if f.Kind != OneWay && peer != "" {
		return Fault{}, errSyntax
	}
	if hasDuration {
		if f.For, err = time.ParseDuration(duration); err != nil || f.For <= 0 {
			return Fault{}, errSyntax
		}
	}
	if (f.Kind != Trace && !slices.Contains(Kinds(), f.Kind)) || (f.Kind.NeedsDuration() && f.For == 0) {
		return Fault{}, errSyntax
	}
	return f, nil
}
