package capacity

import (
	"cmp"
	"slices"

	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

// If a partition's pushes in a step exceed both directPushes in number and directBytes in size, admission control (C7)
// admits only grantedPushes of them at a time.
const directPushes, directBytes, grantedPushes = 8, 1 << 20, 4

// Layout is a synchronous job whose processes are assigned to nodes. Unlike in a Job, the processes may be spread
// unevenly.
type Layout struct {
	// Workers and Servers hold the node of each process. Neither may be empty. Workers has at most Replicas entries, and
	// Servers has at most Partitions entries.
	Workers, Servers     []string
	Replicas, Partitions int
	// Copies is the setting of that name, where 0 selects the default.
	Copies     int
	ModelBytes float64
	// CodecRatio is the size of a compressed gradient relative to the model; 0 without a codec.
	CodecRatio float64
	// TransferRatio is the size of a vector rounded by transfer_precision, relative to the model; 0 without that setting.
	TransferRatio float64
	// Aggregates is set if a node pushes and pulls once (C9), and Overlaps if pulls overlap with pushes (C8).
	Aggregates, Overlaps bool
	// NeedsNorm is set if no partition is updated before the norm of the whole gradient is known (P4).
	NeedsNorm bool
}

// Exchange is what a training step demands of the network.
type Exchange struct {
	// LinkBytes is the number of bytes that the busiest link carries in one direction. SerialBytes is larger if pulls
	// must follow pushes, and pulls and pushes use different links or directions.
	LinkBytes, SerialBytes float64
	// A step waits for one round trip to push and pull. These fields count the additional round trips: CopyTrips to the
	// backups, NormTrips for the gradient norm, and GrantTrips for admission grants.
	CopyTrips, NormTrips, GrantTrips int
}

// RoundTrips returns the number of round trips that a step waits for.
func (e Exchange) RoundTrips() int {
	if e.LinkBytes == 0 {
		return 0
	}
	return 1 + e.CopyTrips + e.NormTrips + e.GrantTrips
}

// flows holds bytes by the direction of a node's link.
type flows map[direction]float64

type direction struct {
	node   string
	isSent bool
}

func (f flows) add(from, to string, bytes float64) {
	if from != to {
		f[direction{from, true}] += bytes
		f[direction{to, false}] += bytes
	}
}

func (f flows) most() (bytes float64) {
	for _, b := range f {
		bytes = max(bytes, b)
	}
	return bytes
}

// Exchange predicts the traffic of a step, with the replicas divided as at the start of a job.
func (l Layout) Exchange() (e Exchange) {
	pushes, pulls := l.requests()
	servers := make([]training.Server, len(l.Servers))
	for i, node := range l.Servers {
		servers[i].Node = node
	}
	numCopies := training.DesiredCopies(l.Copies, servers)
	shares, partitionBytes := make(map[string]float64), cmp.Or(l.TransferRatio, 1)*l.ModelBytes/float64(l.Partitions) // by the primary's node
	for p := range l.Partitions {
		shares[l.Servers[p*len(l.Servers)/l.Partitions]] += partitionBytes
	}
	ratio, numPushes := 1.0, 0
	if l.CodecRatio > 0 {
		ratio = l.CodecRatio
	}
	up, down := make(flows), make(flows) // before and after the update
	for node, n := range pushes {
		numPushes += n
		for server, share := range shares {
			up.add(node, server, float64(n)*ratio*share)
			down.add(server, node, float64(pulls[node])*share) // A codec leaves pulls at 32 bits.
		}
	}
	for primary, share := range shares {
		for backup := range shares {
			if backup != primary { // The sum replaces the pulls of the backup's node (B11).
				down.add(primary, backup, float64(1-pulls[backup])*share*min(float64(numCopies-1)/float64(len(shares)-1), 1))
			}
		}
	}
	e.SerialBytes = up.most() + down.most()
	for d, bytes := range up {
		down[d] += bytes
	}
	e.LinkBytes = down.most()
	if l.Overlaps && !l.NeedsNorm {
		e.SerialBytes = e.LinkBytes
	}
	if len(shares) > 1 && numCopies > 1 {
		e.CopyTrips = 1
	}
	if len(shares) > 1 && l.NeedsNorm {
		e.NormTrips = 1
	}
	if numPushes > directPushes && float64(numPushes)*partitionBytes > directBytes {
		e.GrantTrips = (numPushes + grantedPushes - 1) / grantedPushes
	}
	return e
}

// requests returns how many gradients each node pushes in a step, and how many versions it pulls.
func (l Layout) requests() (pushes, pulls map[string]int) {
	pushes, pulls = make(map[string]int), make(map[string]int)
	cover := func(owned []uint32) int {
		return len(shard.Cover(l.Replicas, func(replica int) bool { return slices.Contains(owned, uint32(replica)) }))
	}
	onNode := make(map[string][]uint32)
	for worker, owned := range training.DivideReplicas(l.Replicas, l.Workers) {
		node := l.Workers[worker]
		onNode[node] = append(onNode[node], owned...)
		switch {
		case l.CodecRatio > 0: // A codec must see each gradient before any sum (C5).
			pushes[node], pulls[node] = pushes[node]+len(owned), pulls[node]+1
		case l.Aggregates:
			pushes[node], pulls[node] = cover(onNode[node]), 1
		default:
			pushes[node], pulls[node] = pushes[node]+cover(owned), pulls[node]+1
		}
	}
	return pushes, pulls
}
