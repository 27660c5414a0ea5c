package drill

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
)

// noGPUs is why a fault of the kind fault.GPUError is skipped.
const noGPUs = "the process has no GPU"

// GPUReport is the result of 'weir drill gpus'. Its JSON field names are stable.
type GPUReport struct {
	Node string `json:"node"`
	// Version is the release of the node's agent.
	Version string `json:"version"`
	// GPUs counts all GPUs of the node, and Tested those that were free.
	GPUs   int `json:"gpus"`
	Tested int `json:"tested"`
	// Software names the GPU model and the libraries, or is empty if the gang did not finish.
	Software string   `json:"software"`
	Jobs     []GPUJob `json:"jobs"`
}

// GPUJob is the result of the drill of one kind of job.
type GPUJob struct {
	Name string `json:"name"`
	// Runs has the numbers of its runs, the undisturbed one first.
	Runs        []uint64 `json:"runs"`
	CleanDigest string   `json:"clean_digest"`
	Digest      string   `json:"digest"`
	// Problems is empty if the job has passed.
	Problems []string `json:"problems,omitempty"`
	// NotRun has the cases of the job that the node lacks the hardware or the packages for, each with the reason.
	NotRun []string `json:"not_run,omitempty"`
}

// Failed returns the names of the jobs that did not pass.
func (r *GPUReport) Failed() (names []string) {
	for _, job := range r.Jobs {
		if len(job.Problems) > 0 {
			names = append(names, job.Name)
		}
	}
	return names
}

// Write prints the report as text.
func (r *GPUReport) Write(out io.Writer) error {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "node\t%s\nweir\t%s\n", r.Node, r.Version)
	fmt.Fprintf(table, "GPUs\t%d of %d tested\nsoftware\t%s\n\n", r.Tested, r.GPUs, cmp.Or(r.Software, "unknown"))
	fmt.Fprintln(table, "JOB\tRESULT\tFAULT-FREE\tWITH A KILL\tRUNS")
	for _, job := range r.Jobs {
		result := "passed"
		if len(job.Problems) > 0 {
			result = "FAILED"
		}
		runs := strings.Trim(fmt.Sprint(job.Runs), "[]")
		fmt.Fprintf(table, "%s\t%s\t%.16s\t%.16s\t%s\n", job.Name, result, cmp.Or(job.CleanDigest, "-"), cmp.Or(job.Digest, "-"), runs)
	}
	for _, job := range r.Jobs {
		for _, problem := range job.Problems {
			fmt.Fprintf(table, "\n%s: %s\n", job.Name, problem)
		}
		if len(job.NotRun) > 0 {
			fmt.Fprintf(table, "\nnot run in %s:\n  %s\n", job.Name, strings.Join(job.NotRun, "\n  "))
		}
	}
	return table.Flush()
}
