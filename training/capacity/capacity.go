// Package capacity predicts the step time, network load, server memory and goodput of a synchronous training job on
// several machines. It does no I/O. docs/operations/capacity.md has the constants' sources and the model's errors.
package capacity

import "math"

// Measured constants, except for overlap.
const (
	// LinkEfficiency is the fraction of its nominal rate that the busiest link achieves during an exchange.
	LinkEfficiency = 0.86
	// overlap is the fraction of the computation that transfers can hide behind: the backward pass.
	overlap = 2.0 / 3
	// transferRate is the number of bytes that one core of a server receives, applies and returns per second over TLS.
	// requestSeconds is the core's fixed time for each push or pull, whatever its size.
	transferRate   = 0.9e9
	requestSeconds = 37e-6
	// connectionBytes is the memory of a server for one worker.
	connectionBytes = 400 << 10
	// checkpointRate is the bytes of state that one core compresses and stores per second.
	checkpointRate = 170e6
	// recoverySeconds is the pause after a machine is lost, from I10.
	recoverySeconds = 2
)

// The CPU seconds that a step costs for each GB of parameters, as 'weir bench cpu' measures them.
const (
	// replicaSecondsPerGB is the cost of copying, adding and checking the gradient of one replica.
	replicaSecondsPerGB = 0.4
	// updateSecondsPerGB is the cost of clipping the sum and applying Adam to one copy.
	updateSecondsPerGB = 1.2
)

// Job describes a job with a dense model.
type Job struct {
	// Nodes is the number of machines with workers. Each server runs on a different machine, and machines with workers
	// are used first.
	Nodes, Servers int
	// Dedicated is set if the servers have dedicated machines.
	Dedicated bool
	Copies    int
	// ServerCores is the number of cores of each server; 0 means 1.
	ServerCores int
	// NodeReplicas is the number of replicas on each machine, and WorkerCores the cores of its workers; 0 means 1.
	NodeReplicas, WorkerCores int
	// ModelBytes is the size of the parameters, and LinkRate the nominal bytes per second of a link in each direction.
	ModelBytes, LinkRate float64
	// ComputeSeconds is the time in which a machine computes its gradients for one step.
	ComputeSeconds float64
	// RoundTripSeconds is the round trip between two machines on an idle network.
	RoundTripSeconds float64
}

// LinkBytes returns the bytes that the busiest link carries in one direction per step.
func (j Job) LinkBytes() float64 {
	n, share := float64(j.Nodes), j.ModelBytes/float64(j.Servers)
	backups := float64(min(j.Copies, j.Servers)-1) * share
	if j.Dedicated {
		return max(j.ModelBytes, n*share+backups)
	}
	return (n-1)*share + j.ModelBytes - share // A machine serves its share to the others, and pushes the rest. A backup serves its own machine (B11).
}

// NetworkSeconds returns the time of an exchange over the busiest link.
func (j Job) NetworkSeconds() float64 { return j.LinkBytes()/(LinkEfficiency*j.LinkRate) + j.latency() }

// latency returns the time of the round trips of a step: one to the primaries, and one from there to the backups.
func (j Job) latency() float64 {
	return float64(min(max(j.Copies, 1), j.Servers, 2)) * j.RoundTripSeconds
}

// HostSeconds returns the time in which the workers of a machine copy and add the gradients of a step.
func (j Job) HostSeconds() float64 {
	return float64(max(j.NodeReplicas, 1)) * replicaSecondsPerGB * j.ModelBytes / 1e9 / float64(max(j.WorkerCores, 1))
}

// ServerSeconds returns the time in which a server handles a step: a push and a pull per node for each of two partitions,
// and the update of its copies.
func (j Job) ServerSeconds() float64 {
	share := j.ModelBytes / float64(j.Servers)
	transfers := float64(j.Nodes) * (2*share/transferRate + 4*requestSeconds)
	updates := float64(max(j.Copies, 1)) * updateSecondsPerGB * share / 1e9
	return (transfers + updates) / float64(max(j.ServerCores, 1))
}

// StepSeconds returns the duration of a training step.
func (j Job) StepSeconds() float64 {
	return (1-overlap)*j.ComputeSeconds + j.HostSeconds() + max(overlap*j.ComputeSeconds, j.NetworkSeconds(), j.ServerSeconds())
}

// Bottleneck returns "computation", "copies and sums", "network" or "servers".
func (j Job) Bottleneck() string {
	switch max(overlap*j.ComputeSeconds, j.HostSeconds(), j.NetworkSeconds(), j.ServerSeconds()) {
	case j.HostSeconds():
		return "copies and sums"
	case j.NetworkSeconds():
		return "network"
	case j.ServerSeconds():
		return "servers"
	}
	return "computation"
}

// ServerBytes returns the memory of one server: the state of its copies, the gradients that it admits (C7), and its
// connections.
func (j Job) ServerBytes() float64 {
	share := j.ModelBytes / float64(j.Servers)
	return share*(8*float64(j.Copies)+math.Ceil(math.Log2(float64(j.Nodes)))+4) + float64(j.Nodes)*connectionBytes
}

// CheckpointSeconds returns the time in which the servers write the parameters and two slots of optimizer state to a blob
// store that accepts storeRate bytes per second in all.
func (j Job) CheckpointSeconds(storeRate float64) float64 {
	return 3 * j.ModelBytes / min(float64(j.Servers)*min(checkpointRate, j.LinkRate), storeRate)
}

// Goodput returns the fraction of time that is not lost to failures, if each machine fails every mtbf seconds. With one
// copy, losing a server also makes the job restore a checkpoint and repeat half of the checkpoint interval.
func (j Job) Goodput(mtbf, checkpointInterval, storeRate float64) float64 {
	lost := float64(j.Nodes) * (recoverySeconds + j.StepSeconds())
	if j.Copies < 2 {
		lost += float64(j.Servers) * (checkpointInterval/2 + j.CheckpointSeconds(storeRate))
	}
	return max(1-lost/mtbf, 0)
}

// WithStepSeconds returns a copy of the job whose link rate is chosen so that the network accounts for a measured step
// time.
func (j Job) WithStepSeconds(seconds float64) Job {
	j.LinkRate = j.LinkBytes() / LinkEfficiency / (seconds - (1-overlap)*j.ComputeSeconds - j.HostSeconds() - j.latency())
	return j
}
