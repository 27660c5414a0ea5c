package drill

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/workflow"
)

// Fault is a failure to inject once into a process of the training job or of the cluster.
type Fault struct {
	Role fault.Role
	// Index is the index of a task in its gang, or of an agent or coordinator. Leader selects the coordinator that is
	// the leader when the fault is due.
	Index  int
	Leader bool
	// Host selects the agent that hosts worker 0. For a command, it selects the agent that hosts the rank given by Index.
	Host bool
	// Process is the incarnation of the task to target, counted from 1; 0 means the one running when the fault is due.
	Process int
	fault.Fault
}

// Location returns where the fault fires, in plan syntax: "ps/0@held:40".
func (f Fault) Location() string {
	index := strconv.Itoa(f.Index)
	if f.Leader {
		index = "leader"
	}
	return fmt.Sprintf("%s/%s@%s:%d", f.Role, index, f.Point, f.Version)
}

// String returns the kind, duration and location: "stop 5s ps/0@held:40".
func (f Fault) String() string {
	words := []string{string(f.Kind)}
	if f.For > 0 {
		words = append(words, f.For.String())
	}
	words = append(words, f.Location())
	if f.Peer != "" {
		words = append(words, "from", f.Peer)
	}
	return strings.Join(words, " ")
}

// ParseLocation parses a location such as "ps/0@held:40". "ps/0@40" means the point at which version 40 is published.
func ParseLocation(text string) (f Fault, err error) {
	target, location, ok := strings.Cut(text, "@")
	role, index, hasIndex := strings.Cut(target, "/")
	if !ok || !hasIndex {
		return f, errors.New("must have the form ROLE/INDEX@POINT:STEP, such as ps/0@held:40")
	}
	if role, _, found := strings.Cut(index, "/"); found {
		return f, fmt.Errorf("a plan covers one training job, so omit the step name; write %s%s", role, text[strings.LastIndex(target, "/"):])
	}
	roles := []string{string(fault.Server), string(fault.Worker), string(fault.Command), string(fault.Agent), string(fault.Coordinator)}
	if !slices.Contains(roles, role) {
		return f, fmt.Errorf("unknown role %q%s", role, workflow.Suggest(role, roles))
	}
	f.Role = fault.Role(role)
	f.Leader = f.Role == fault.Coordinator && index == "leader"
	if !f.Leader {
		if f.Index, err = strconv.Atoi(index); err != nil || f.Index < 0 {
			return f, fmt.Errorf("invalid process index %q; the first process is %s/0", index, role)
		}
	}
	point, version, found := strings.Cut(location, ":")
	if !found {
		point, version = string(fault.Published), location
		if f.Role == fault.Command {
			point = string(fault.Running)
		}
		if _, err := strconv.ParseUint(location, 10, 64); err != nil {
			point, version = location, "0"
		}
	}
	if f.Version, err = strconv.ParseUint(version, 10, 64); err != nil {
		return f, fmt.Errorf("invalid training step %q", version)
	}
	f.Point = fault.Point(point)
	if info, known := fault.Find(f.Point); !known || !info.HasRole(f.Role) {
		return f, fmt.Errorf("role %s has no fault point %q%s", role, point, workflow.Suggest(point, pointsOf(f.Role)))
	}
	return f, nil
}

// checkPeer verifies that the fault has a peer if and only if its kind needs a peer, and that the two processes communicate.
func (f Fault) checkPeer() error {
	switch {
	case f.Kind != fault.OneWay && f.Peer == "":
		return nil
	case f.Kind != fault.OneWay:
		return fmt.Errorf("'from' is valid only for faults of kind %s; remove it", fault.OneWay)
	case f.Role != fault.Server && f.Role != fault.Worker:
		return fmt.Errorf("%s applies only to servers and workers; use ps or worker in 'at'", f.Kind)
	case f.Peer == "":
		return errors.New("'from' is missing; name the sender, such as 'from: ps/1'")
	}
	role, index, err := fault.ParsePeer(f.Peer)
	if err == nil && role == f.Role && (role == fault.Worker || index == f.Index) {
		return fmt.Errorf("invalid 'from': %s/%d has no connection from %s; only server-worker and server-server connections exist", f.Role, f.Index, f.Peer)
	}
	return err
}

func pointsOf(role fault.Role) (names []string) {
	for _, info := range fault.AllPoints() {
		if info.HasRole(role) {
			names = append(names, string(info.Point))
		}
	}
	return names
}
