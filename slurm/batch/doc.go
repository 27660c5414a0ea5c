// Package batch interprets Slurm job requests: the options of sbatch, srun and salloc, #SBATCH lines, dependencies and
// arrays. From them it derives nodes, tasks, environment variables and file names.
//
// The package is pure. Clients start with Read, coordinators with Where and Fit, and agents with Variables and Usage.
package batch

import "fmt"

// Rejection is the error for a job that the cluster does not accept. Reason is Slurm's own message, which scripts
// match, and is printed last. Detail is Weir's explanation.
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
