// Package slurm parses and formats Slurm's notations: options, times, sizes, host lists, job ids, states and signals.
// They follow Slurm 22.05, because scripts depend on them to the letter.
//
// The package is pure: the caller passes the time and the environment. Every parser bounds what it expands, so a short text cannot ask
// for much memory. Package format below it prints jobs and nodes as Slurm's commands do.
package slurm
