package format

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm"
)

// Filter selects jobs. A job must match every list that is not empty.
type Filter struct {
	IDs []slurm.JobID
	// States holds long state names.
	States []string

	users, accounts, partitions, qos, names, nodes []string
	me                                             bool
	// matchesNothing is set by options that no Weir job can match, such as a reservation.
	matchesNothing bool
}

// NewFilter builds a filter from the options that squeue, sacct and scancel share. The caller adds IDs and States,
// because each command has its own error messages for them.
func NewFilter(line slurm.Line) (Filter, error) {
	if err := CheckClusters(line); err != nil {
		return Filter{}, err
	}
	nodes, err := slurm.ExpandHosts(line.Value("nodelist"))
	return Filter{
		users: line.List("user"), accounts: line.List("account"), partitions: line.List("partition"), qos: line.List("qos"),
		names: line.List("name"), nodes: nodes, me: line.Has("me"),
		matchesNothing: line.Value("reservation")+line.Value("licenses")+line.Value("wckey") != "",
	}, err
}

// Named returns a filter for the caller's jobs with the given name.
func Named(name string) Filter { return Filter{names: []string{name}, me: true} }

// IsRestrictive reports whether the filter has any condition.
func (f Filter) IsRestrictive() bool {
	return f.me || f.matchesNothing || len(f.IDs)+len(slices.Concat(f.States, f.users, f.accounts, f.partitions, f.qos, f.names, f.nodes)) > 0
}

// ParseStates parses long or short state names in any case, and returns the long names. "all" selects every state.
func ParseStates(names []string) (states []string, err error) {
	all := slices.Sorted(maps.Keys(stateCodes))
	for _, name := range names {
		upper := strings.ToUpper(name)
		if upper == "ALL" {
			return all, nil
		}
		idx := slices.IndexFunc(all, func(state string) bool { return state == upper || stateCodes[state] == upper })
		if idx < 0 {
			//lint:ignore ST1005 Slurm's wording
			return nil, fmt.Errorf("Invalid job state specified: %s\nValid job states include: %s", name, strings.Join(all, ","))
		}
		states = append(states, all[idx])
	}
	return states, nil
}

// Request returns the request for the unfinished jobs that may match.
func (f Filter) Request(view View) *weirv1.ListJobsRequest {
	request := &weirv1.ListJobsRequest{}
	for _, id := range f.IDs {
		request.Jobs = append(request.Jobs, &weirv1.JobID{Id: id.Number, Indices: id.Indices})
	}
	if users := f.userIDs(view); !slices.ContainsFunc(users, isNumber) {
		request.Users = users
	}
	return request
}

func isNumber(s string) bool { return strings.Trim(s, "0123456789") == "" }

// userIDs returns the names and uids of the users whose jobs match.
func (f Filter) userIDs(view View) []string {
	if f.me {
		return []string{view.Me}
	}
	if slices.Contains(f.users, view.Login) || slices.Contains(f.users, view.uid(view.Login)) {
		return append(slices.Clip(f.users), view.Me)
	}
	return f.users
}

// Target is a job, or a step of one, that a command is about to change.
type Target struct {
	ID              slurm.JobID
	Name, Partition string
}

// Targets returns the unfinished jobs that match, or their steps if the ids name steps.
func (f Filter) Targets(records []*weirv1.Job, view View) (targets []Target) {
	for _, j := range f.selectJobs(records, view) {
		if !j.isActive() {
			continue
		}
		steps := []string{""}
		for _, id := range f.IDs {
			steps = append(steps, id.Step)
		}
		for _, step := range slices.Compact(slices.Sorted(slices.Values(steps))) {
			if f.selects(j, step) && (step == "" || !f.selects(j, "")) {
				id := slurm.JobID{Number: j.baseID(), Indices: j.GetArrayIndices(), Step: step}
				targets = append(targets, Target{id, sanitize(j.GetSpec().GetName()), j.partition()})
			}
		}
	}
	return targets
}

// selectJobs returns the jobs that match. A record of several pending array tasks is narrowed to the requested ones.
func (f Filter) selectJobs(records []*weirv1.Job, view View) (selected []job) {
	users := f.userIDs(view)
	for _, record := range records {
		j, matched := f.narrow(job{record, view})
		if matched && !f.matchesNothing && matchesAny(f.States, stateName(j.GetState())) && matchesAny(users, j.GetUser(), view.uid(j.GetUser())) &&
			matchesAny(f.accounts, j.GetTeam()) && matchesAny(f.partitions, strings.Split(j.partition(), ",")...) && matchesAny(f.qos, j.qos()) &&
			matchesAny(f.names, j.GetSpec().GetName()) && matchesAny(f.nodes, j.GetNodes()...) {
			selected = append(selected, j)
		}
	}
	return selected
}

// matchesAny reports whether list is empty or contains one of values.
func matchesAny(list []string, values ...string) bool {
	return len(list) == 0 || slices.ContainsFunc(values, func(value string) bool { return slices.Contains(list, value) })
}

// narrow restricts a record to the array tasks that the ids select, and reports whether the ids match it.
func (f Filter) narrow(j job) (job, bool) {
	if len(f.IDs) == 0 {
		return j, true
	}
	var indices []uint32
	for _, id := range f.IDs {
		if id.Number != j.GetId() && id.Number != j.GetArrayId() {
			continue
		}
		if len(id.Indices) == 0 {
			return j, true
		}
		indices = append(indices, j.intersect(id.Indices)...)
	}
	slices.Sort(indices)
	return j.withIndices(slices.Compact(indices)), len(indices) > 0
}

// intersect returns the given indices that are also in the record.
func (j job) intersect(indices []uint32) (shared []uint32) {
	smaller, larger := indices, j.GetArrayIndices()
	if len(smaller) > len(larger) {
		smaller, larger = larger, smaller
	}
	for _, index := range smaller {
		if _, found := slices.BinarySearch(larger, index); found {
			shared = append(shared, index)
		}
	}
	return shared
}

// selects reports whether the ids select a step of a job, or the job itself if step is "". An id without a step selects
// all steps.
func (f Filter) selects(j job, step string) bool {
	return len(f.IDs) == 0 || slices.ContainsFunc(f.IDs, func(id slurm.JobID) bool {
		return (id.Step == "" || id.Step == step) && (id.Number == j.GetId() || id.Number == j.GetArrayId()) &&
			(len(id.Indices) == 0 || len(j.intersect(id.Indices)) > 0)
	})
}
