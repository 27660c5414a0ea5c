// Package batch interprets Slurm job requests: the options of sbatch, srun and salloc, #SBATCH lines, dependencies and
// arrays. It turns that into nodes, tasks, variables and the names of files.
//
// The package is pure. Clients start with Read, coordinators with Where and Fit, and agents with Variables and Usage.
package batch

import "fmt"

// Rejection says why a cluster does not take a job. Its text ends with a line in Slurm's words, which scripts look for. The lines before
// it say more.
type Rejection struct {
	Detail, Reason string
}

func (r Rejection) Error() string {
	if r.Detail == "" {
		return r.Reason
	}
	return r.Detail + "\n" + r.Reason
}

// Reasons of a Rejection.
const (
	BadArray      = "Invalid job array specification"
	BadDependency = "Job dependency problem"
	BadFeature    = "Invalid feature specification"
	BadGres       = "Invalid generic resource (gres) specification"
	BadNodeCount  = "Node count specification invalid"
	BadNodeName   = "Invalid node name specified"
	BadPartition  = "Invalid partition name specified"
	BadQOS        = "Invalid qos specification"
	BadAccount    = "Invalid account or account/partition combination specified"
	NotAvailable  = "Requested node configuration is not available"
	TooLong       = "Pathname of a file, directory or other parameter too long"
	TooManyCPUs   = "More processors requested than permitted"
)

func reject(reason, format string, args ...any) error {
	return Rejection{Detail: fmt.Sprintf(format, args...), Reason: reason}
}
