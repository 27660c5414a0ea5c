// Package slurm parses and formats Slurm's notations: options, times, sizes, host lists, job ids, states and signals.
// They follow Slurm 22.05 exactly, because scripts depend on them.
//
// The package is pure: the caller passes in the time and the environment. Every parser limits its expansion, so that a
// short input cannot allocate much memory. The subpackage format prints jobs and nodes as Slurm's commands do.
package slurm
