package schedule

// Load is the demand on a Queue at one time.
type Load struct {
	// Free is the unreserved capacity of the schedulable nodes. It has only CPU, memory and GPUs, as do the fields of
	// TeamLoad.
	Free Resources
	// Teams omits the teams without work, and is in no particular order.
	Teams []TeamLoad
}

// TeamLoad describes the steps of a team. Serving processes belong to no team.
type TeamLoad struct {
	Team string
	// Waiting counts the steps that have not started, and Requested is what they need to start.
	Waiting, Running    int
	Requested, Reserved Resources
}

// Load returns the current demand. Its cost depends only on the number of teams.
func (q *Queue) Load() Load {
	free := q.capacity
	free.add(q.reserved, -1)
	load := Load{Free: free.resources()}
	for name, t := range q.teams {
		if t.waiting != (amount{}) || t.used != (amount{}) {
			load.Teams = append(load.Teams, TeamLoad{
				Team: name, Waiting: int(t.waiting[steps]), Running: int(t.used[steps]), Requested: t.waiting.resources(), Reserved: t.used.resources(),
			})
		}
	}
	return load
}

func (a amount) resources() Resources {
	return Resources{CPUMillis: max(a[cpu], 0), MemoryBytes: max(a[memory], 0), GPUs: max(a[gpus], 0)}
}
