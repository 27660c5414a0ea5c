package slurm

import (
	"slices"
	"strings"
)

const (
	// maxErrorLines bounds how many lines of a command's standard error are reported.
	maxErrorLines = 4
	lineSeparator = "; "
)

// summarizeStderr returns the last lines of a failed command's standard error as one line, without their prefixes. The
// last one is Slurm's generic error; those before it name the limit, or come from the site's job submit plugin.
func summarizeStderr(stderr string, err error) string {
	var lines []string
	for line := range strings.Lines(stderr) {
		line = strings.TrimSpace(line)
		for _, prefix := range []string{
			"sbatch: ", "squeue: ", "scancel: ", "sinfo: ", "scontrol: ", "error: ", "fatal: ", "Batch job submission failed: ",
		} {
			line = strings.TrimPrefix(line, prefix)
		}
		if line != "" && !strings.HasPrefix(line, "Try ") { // "Try --help" follows an unknown option.
			lines = append(lines, line)
		}
	}
	lines = slices.Compact(lines)
	if len(lines) == 0 {
		return err.Error()
	}
	return strings.Join(lines[max(0, len(lines)-maxErrorLines):], lineSeparator)
}

// transientErrors lists substrings of the errors after which the same submission can succeed.
var transientErrors = []string{
	"does not answer", "Unable to contact", "timed out", "Connection refused", "emporarily", "Too many", "try again",
	"standby mode", "Zero Bytes were transmitted", "Unable to process configuration file",
}

// policyViolation is the message of ESLURM_ACCOUNTING_POLICY, which Slurm returns for every limit.
const policyViolation = "Job violates accounting/QOS policy"

// isTransient reports whether a submission that failed with this message should be retried.
func isTransient(message string) bool {
	lines := strings.Split(message, lineSeparator)
	last := lines[len(lines)-1]
	if !strings.Contains(last, policyViolation) {
		return slices.ContainsFunc(transientErrors, func(part string) bool { return strings.Contains(last, part) })
	}
	// Only the limits on the number of submitted jobs clear by themselves: QOSMaxSubmitJobPerUserLimit,
	// AssocGrpSubmitJobsLimit, MaxSubmitJobsPerAccount and the like. A limit that Slurm does not name may be one of them.
	return len(lines) == 1 || strings.Contains(message, "SubmitJob")
}
