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

// Fault is something that shall happen to a process of the training, or of the cluster, once.
type Fault struct {
	Role fault.Role
	// Index is the place of a task in its gang, and counts agents and coordinators. Leader stands for the coordinator that leads then.
	Index  int
	Leader bool
	// Host stands for the agent of worker 0.
	Host bool
	// Process is the one in that place that is hit, counted from 1; 0 means the one that is there when the fault is due.
	Process int
	fault.Fault
}

// Place writes where the fault happens, as a plan has it: "ps/0@held:40".
func (f Fault) Place() string {
	index := strconv.Itoa(f.Index)
	if f.Leader {
		index = "leader"
	}
	return fmt.Sprintf("%s/%s@%s:%d", f.Role, index, f.Point, f.Version)
}

// String is Place with what happens: "stop 5s ps/0@held:40".
func (f Fault) String() string {
	words := []string{string(f.Kind)}
	if f.For > 0 {
		words = append(words, f.For.String())
	}
	words = append(words, f.Place())
	if f.Peer != "" {
		words = append(words, "from", f.Peer)
	}
	return strings.Join(words, " ")
}

// ParsePlace reads "ps/0@held:40". "ps/0@40" means the moment at which version 40 is published.
func ParsePlace(text string) (f Fault, err error) {
	who, at, ok := strings.Cut(text, "@")
	role, index, indexed := strings.Cut(who, "/")
	if !ok || !indexed {
		return f, errors.New("must have the form ROLE/INDEX@POINT:STEP, such as ps/0@held:40")
	}
	if role, _, named := strings.Cut(index, "/"); named {
		return f, fmt.Errorf("a plan covers one training job, so omit the step name; write %s%s", role, text[strings.LastIndex(who, "/"):])
	}
	roles := []string{string(fault.Server), string(fault.Worker), string(fault.Agent), string(fault.Coordinator)}
	if !slices.Contains(roles, role) {
		return f, fmt.Errorf("unknown role %q%s", role, workflow.Suggest(role, roles))
	}
	f.Role = fault.Role(role)
	if f.Leader = f.Role == fault.Coordinator && index == "leader"; !f.Leader {
		if f.Index, err = strconv.Atoi(index); err != nil || f.Index < 0 {
			return f, fmt.Errorf("invalid process index %q; the first process is %s/0", index, role)
		}
	}
	point, version, named := strings.Cut(at, ":")
	if !named {
		point, version = string(fault.Published), at
		if _, err := strconv.ParseUint(at, 10, 64); err != nil {
			point, version = at, "0"
		}
	}
	if f.Version, err = strconv.ParseUint(version, 10, 64); err != nil {
		return f, fmt.Errorf("invalid training step %q", version)
	}
	f.Point = fault.Point(point)
	if place, known := fault.Find(f.Point); !known || !place.In(f.Role) {
		return f, fmt.Errorf("role %s has no fault point %q%s", role, point, workflow.Suggest(point, pointsOf(f.Role)))
	}
	return f, nil
}

// checkPeer returns an error unless the fault has a peer exactly if it needs one, and the two processes communicate.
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
	for _, place := range fault.Places() {
		if place.In(role) {
			names = append(names, string(place.Point))
		}
	}
	return names
}
