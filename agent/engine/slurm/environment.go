package slurm

import (
	"slices"
	"strings"
)

// reservedVariables lists the SBATCH_ variables that are withheld from sbatch, without their prefix. They change the
// size of a job, its input and output, its life cycle or its cluster, all of which the engine decides.
var reservedVariables = []string{
	"CPUS_PER_GPU", "GPUS", "GPUS_PER_NODE", "GPUS_PER_SOCKET", "GPUS_PER_TASK", "GRES", "TRES_PER_TASK", "OVERCOMMIT",
	"MEM_PER_CPU", "MEM_PER_GPU", "MEM_PER_NODE",
	"INPUT", "OUTPUT", "ERROR", "OPEN_MODE", "EXPORT", "GET_USER_ENV", "DEBUG",
	"ARRAY_INX", "JOB_NAME", "WAIT", "REQUEUE", "NO_REQUEUE", "NO_KILL", "SIGNAL", "CLUSTERS",
}

func isReserved(name string) bool {
	option, ok := strings.CutPrefix(name, "SBATCH_")
	return ok && slices.Contains(reservedVariables, option)
}

// environment returns the variables that Slurm's commands, and therefore jobs, inherit. It omits the agent's own settings,
// the variables of a job in which the agent itself runs, and the variables that filter or reformat the commands' results.
func environment(env []string) (filtered []string) {
	for _, variable := range env {
		switch name, _, _ := strings.Cut(variable, "="); {
		case strings.HasPrefix(name, "WEIR_"), isReserved(name):
		case strings.HasPrefix(name, "SLURM_") && name != "SLURM_CONF" && name != "SLURM_CLUSTERS":
		case strings.HasPrefix(name, "SQUEUE_"), strings.HasPrefix(name, "SINFO_"), strings.HasPrefix(name, "SCANCEL_"):
		default:
			filtered = append(filtered, variable)
		}
	}
	return append(filtered, "LC_ALL=C.UTF-8")
}

// ignoredVariables returns the names of the reserved variables that are set.
func ignoredVariables(all []string) (names []string) {
	for _, variable := range all {
		if name, _, _ := strings.Cut(variable, "="); isReserved(name) {
			names = append(names, name)
		}
	}
	return names
}
