package format

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/slurm"
)

// Filter selects jobs. A job must match every list that is not empty.
type Filter struct {
	IDs []slurm.JobID
	// States are long names.
	States []string

	users, accounts, partitions, qos, names, nodes []string
	me                                             bool
	// none is set by options that ask for what no job of Weir has, such as a reservation.
	none bool
}

// NewFilter reads the options that squeue, sacct and scancel share, by their long names. Ids and states are for the caller to add, since
// each command has its own words for a mistake in them.
func NewFilter(line slurm.Line) (Filter, error) {
	if err := CheckClusters(line); err != nil {
		return Filter{}, err
	}
	nodes, err := slurm.ExpandHosts(line.Value("nodelist"))
	return Filter{
		users: line.List("user"), accounts: line.List("account"), partitions: line.List("partition"), qos: line.List("qos"),
		names: line.List("name"), nodes: nodes, me: line.Has("me"),
		none: line.Value("reservation")+line.Value("licenses")+line.Value("wckey") != "",
	}, err
}

// Named selects the caller's jobs of a name.
func Named(name string) Filter { return Filter{names: []string{name}, me: true} }

// Narrows reports whether the filter leaves any job out.
func (f Filter) Narrows() bool {
	return f.me || f.none || len(f.IDs)+len(slices.Concat(f.States, f.users, f.accounts, f.partitions, f.qos, f.names, f.nodes)) > 0
}

// ParseStates reads long and short names in any case, and returns the long ones. "all" stands for all.
func ParseStates(names []string) (states []string, err error) {
	all := slices.Sorted(maps.Keys(stateCodes))
	for _, name := range names {
		upper := strings.ToUpper(name)
		if upper == "ALL" {
			return all, nil
		}
		at := slices.IndexFunc(all, func(state string) bool { return state == upper || stateCodes[state] == upper })
		if at < 0 {
			return nil, fmt.Errorf("Invalid job state specified: %s\nValid job states include: %s", name, strings.Join(all, ",")) //lint:ignore ST1005 Slurm's words
		}
		states = append(states, all[at])
	}
	return states, nil
}

// Request asks for the live jobs that may match.
func (f Filter) Request(view View) *weirv1.ListJobsRequest {
	request := &weirv1.ListJobsRequest{}
	for _, id := range f.IDs {
		request.Jobs = append(request.Jobs, &weirv1.JobID{Id: id.Number, Indices: id.Indices})
	}
	if users := f.people(view); !slices.ContainsFunc(users, isNumber) {
		request.Users = users
	}
	return request
}

func isNumber(s string) bool { return strings.Trim(s, "0123456789") == "" }

// people returns the names and numbers of those whose jobs match.
func (f Filter) people(view View) []string {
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

// Targets returns the jobs that match and have not ended, or those of their steps that the ids name.
func (f Filter) Targets(records []*weirv1.Job, view View) (targets []Target) {
	for _, j := range f.selectJobs(records, view) {
		if !j.live() {
			continue
		}
		steps := []string{""}
		for _, id := range f.IDs {
			steps = append(steps, id.Step)
		}
		for _, step := range slices.Compact(slices.Sorted(slices.Values(steps))) {
			if f.wants(j, step) && (step == "" || !f.wants(j, "")) {
				id := slurm.JobID{Number: j.family(), Indices: j.GetArrayIndices(), Step: step}
				targets = append(targets, Target{id, printable(j.GetSpec().GetName()), j.partition()})
			}
		}
	}
	return targets
}

// selectJobs returns the jobs that match. Tasks of an array that wait together are narrowed to those that are named.
func (f Filter) selectJobs(records []*weirv1.Job, view View) (selected []job) {
	people := f.people(view)
	for _, record := range records {
		j, named := f.narrow(job{record, view})
		if named && !f.none && admits(f.States, stateName(j.GetState())) && admits(people, j.GetUser(), view.uid(j.GetUser())) &&
			admits(f.accounts, j.GetTeam()) && admits(f.partitions, strings.Split(j.partition(), ",")...) && admits(f.qos, j.qos()) &&
			admits(f.names, j.GetSpec().GetName()) && admits(f.nodes, j.GetNodes()...) {
			selected = append(selected, j)
		}
	}
	return selected
}

// admits reports whether a list is empty or has one of the values.
func admits(list []string, values ...string) bool {
	return len(list) == 0 || slices.ContainsFunc(values, func(value string) bool { return slices.Contains(list, value) })
}

// narrow returns the part of a record that the ids name.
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
		indices = append(indices, j.among(id.Indices)...)
	}
	slices.Sort(indices)
	return j.only(slices.Compact(indices)), len(indices) > 0
}

// among returns those of the indices that the record has.
func (j job) among(indices []uint32) (shared []uint32) {
	few, many := indices, j.GetArrayIndices()
	if len(few) > len(many) {
		few, many = many, few
	}
	for _, index := range few {
		if _, found := slices.BinarySearch(many, index); found {
			shared = append(shared, index)
		}
	}
	return shared
}

// wants reports whether the ids ask for a step of a job, or with "" for the job itself. An id without a step asks for all of them.
func (f Filter) wants(j job, step string) bool {
	return len(f.IDs) == 0 || slices.ContainsFunc(f.IDs, func(id slurm.JobID) bool {
		return (id.Step == "" || id.Step == step) && (id.Number == j.GetId() || id.Number == j.GetArrayId()) &&
			(len(id.Indices) == 0 || len(j.among(id.Indices)) > 0)
	})
}
