package slurm

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// waitReasons explains the common reason codes of pending jobs. Other codes are shown without an explanation.
var waitReasons = map[string]string{
	"Resources":              "the nodes that it needs are in use",
	"Priority":               "higher-priority jobs are ahead of it",
	"JobHeldUser":            "it is held by a user; release it with scontrol release %s",
	"JobHeldAdmin":           "it is held by a Slurm administrator",
	"BeginTime":              "its start time has not been reached",
	"PartitionDown":          "its partition is down",
	"PartitionInactive":      "its partition is inactive",
	"PartitionNodeLimit":     "it requests more nodes than its partition allows per job",
	"PartitionTimeLimit":     "it requests more time than its partition allows; set the time with --sbatch-option --time=…",
	"PartitionConfig":        "no node in its partition matches the request",
	"ReqNodeNotAvail":        "the nodes that it needs are unavailable",
	"Licenses":               "it is waiting for a license",
	"AssociationJobLimit":    "its account has reached its job limit",
	"AssocGrpCpuLimit":       "its account has reached its CPU limit",
	"AssocGrpMemLimit":       "its account has reached its memory limit",
	"AssocGrpGRES":           "its account has reached its device (GRES) limit",
	"AssocMaxJobsLimit":      "its account has reached its job limit",
	"QOSMaxCpuPerUserLimit":  "you have reached your CPU limit",
	"QOSMaxJobsPerUserLimit": "you have reached your job limit",
	"QOSMaxGRESPerUser":      "you have reached your device (GRES) limit",
	"InvalidAccount":         "its account is invalid; choose another with --account",
	"InvalidQOS":             "its QOS is invalid; choose another with --qos",
}

// waitReason explains why a job is pending.
func waitReason(j job) string {
	reason, _, _ := strings.Cut(j.reason, ",")
	text := "pending as Slurm job " + j.id
	if reason == "" || reason == "None" {
		return text
	}
	text += " (" + reason + ")"
	if words := waitReasons[reason]; strings.Contains(words, "%s") {
		text += ": " + fmt.Sprintf(words, j.id)
	} else if words != "" {
		text += ": " + words
	} else if strings.Contains(reason, "PerJob") {
		text += ": it exceeds a per-job limit and cannot start until the limit is raised; cancel the run and request fewer resources"
	}
	return text
}

// The exit codes of a shell that could not start a program.
const (
	codeNotExecutable = 126
	codeNotFound      = 127
)

// exitOf derives an exit from the state of a finished job, for tasks that stored no final status.
func (e *Engine) exitOf(ctx context.Context, j job) *weirv1.Exit {
	exit := &weirv1.Exit{}
	text := "Slurm job " + j.id
	var details map[string]string
	if j.state != "CANCELLED" && j.state != "PREEMPTED" {
		details = e.detailsOf(ctx, j.id)
	}
	if at := details["PreemptTime"]; at != "" && at != "None" { // A job that exits within its GraceTime has an ordinary state.
		j.state = "PREEMPTED"
	}
	switch j.state {
	case "CANCELLED":
		exit.WithNode, text = true, text+" was cancelled"
	case "PREEMPTED":
		exit.WithNode = true
		text = text + " was preempted by a higher-priority job"
	case "TIMEOUT":
		exit.WithNode = true
		text = text + " reached its time limit; set the limit with --sbatch-option --time=…"
	case "DEADLINE":
		exit.WithNode, text = true, text+" reached its deadline"
	case "NODE_FAIL", "BOOT_FAIL":
		exit.WithNode, text = true, text+" lost a node"
	case "REVOKED":
		exit.WithNode, text = true, text+" was moved to another cluster"
	case "OUT_OF_MEMORY":
		exit.OutOfMemory = true
		text = text + " exceeded its memory limit; raise resources.memory"
	case "COMPLETED":
		text += " completed without reporting this task's status"
	default:
		exit.Code = exitCode(details)
		switch {
		case j.machines == "":
			exit.Permanent = true
			text = fmt.Sprintf("%s never started: %s", text, j.reason)
		case exit.Code == codeNotFound || exit.Code == codeNotExecutable:
			exit.Permanent = true
			text = fmt.Sprintf("%s did not find %s on %s; set --engine-binary to a path that exists on all Slurm nodes", text, e.cfg.Program, j.machines)
		default:
			text = fmt.Sprintf("%s failed (%s) before its tasks could report an error; check that %s can reach the blob store", text, j.reason, j.machines)
		}
	}
	exit.Message = text
	return exit
}

// detailsOf returns the fields that scontrol shows for a job, or none if it fails.
func (e *Engine) detailsOf(ctx context.Context, id string) map[string]string {
	output, _ := e.run(ctx, "", "scontrol", "--oneliner", "show", "job", id)
	details := make(map[string]string)
	for field := range strings.FieldsSeq(output) {
		name, value, _ := strings.Cut(field, "=")
		details[name] = value
	}
	return details
}

// exitCode returns the exit code of a finished job, or 0 if it is unknown.
func exitCode(details map[string]string) int32 {
	code, _, _ := strings.Cut(details["ExitCode"], ":")
	number, _ := strconv.ParseInt(code, 10, 32) // 0 if it is invalid
	return int32(number)
}
