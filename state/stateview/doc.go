// Package stateview derives from the replicated state what the leader's loops and the API need: task specs, serving
// tables, due schedules, wait reasons and Slurm jobs.
//
// The functions of this package only read the state. They use the methods of state.Machine, so they see only what is
// visible to the machine's teams. They run between entries and are not part of the log format.
package stateview
