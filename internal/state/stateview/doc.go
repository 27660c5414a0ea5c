// Package stateview derives from the replicated state what the leader's loops and the API need: task specs, serving
// tables, due schedules, wait reasons and Slurm jobs.
//
// Its functions only read, through the methods of state.Machine, so they see no more than the machine's teams. They run
// between entries and are not part of the log format.
package stateview
