package worker

import (
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/model"
)

// A job whose model size and start-up time are both below these thresholds reports no footprint, because the report would
// not change any decision.
const (
	minReportedBytes   = 4 << 20
	minReportedStartup = time.Second
)

// footprintReporter reports to the leader what it costs to move or rebuild this worker's work. The leader derives its
// timeouts from that, and the number of replicas that fit on a worker. It is safe for concurrent use.
type footprintReporter struct {
	session Session // nil if the leader accepts no footprint

	mu       sync.Mutex // guards measured
	measured *weirv1.Footprint
}

// report merges a measurement into the earlier ones and sends the result. Delivery is best effort, so callers can pass nil
// to send the last result again.
func (r *footprintReporter) report(f *weirv1.Footprint) {
	if r.session == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.measured == nil {
		r.measured = f
	} else if f != nil {
		proto.Merge(r.measured, f)
	}
	if r.measured != nil {
		r.session.Tell(&weirv1.TaskReport{Report: &weirv1.TaskReport_Footprint{Footprint: proto.CloneOf(r.measured)}})
	}
}

// milliseconds converts a start-up time for a footprint. The result is at least 1, because 0 means unknown.
func milliseconds(d time.Duration) uint64 { return uint64(max(d.Milliseconds(), 1)) }

// reportStartup reports the footprint of a worker of the "train" operator. took is the worker's start-up time.
func (t *trainer) reportStartup(took time.Duration) {
	vector := 4 * uint64(t.model.NumParameters())
	f := &weirv1.Footprint{ModelBytes: vector, StartupMs: milliseconds(took)}
	switch {
	case t.pool != nil && t.config.Model.Class != "":
		f.BaseBytes, f.ReplicaBytes = t.pool.memory(t.config.Workers)
		f.ModelBytes /= uint64(t.division.NumShards())
		// Whole replicas take turns on a GPU, but shards run at the same time.
		f.OccupiesGpu = t.isSharded() && t.pool.gpus > 0
	case t.pool == nil && vector < minReportedBytes && took < minReportedStartup:
		return
	case t.isSharded():
		shard := vector / uint64(t.config.ModelParallel.Shards)
		f.ModelBytes, f.BaseBytes, f.ReplicaBytes = shard, shard, shard
	default: // the parameters, their copy for a digest, and a gradient for each replica
		f.BaseBytes, f.ReplicaBytes = 2*vector, vector
	}
	t.footprint.report(f)
}

// memory estimates the memory of a worker as a base and an amount per replica. It is exact for one replica more than
// the worker's usual share, and errs on the high side beyond that.
func (pool *processPool) memory(workers int) (base, perReplica uint64) {
	needed := func(n int) int64 { return program.TrainingBytes(pool.load(program.SizeOf(pool.layout), n)) }
	share := pool.share(workers)
	each := needed(share+1) - needed(share)
	return uint64(needed(share) - int64(share)*each), uint64(each)
}

// reportFootprint reports the footprint of a script that has joined. Pass 0 for startup if it has already been reported.
func (s *scriptPool) reportFootprint(p *script, startup time.Duration) {
	layout := p.layout()
	f := scriptFootprint(&layout, plugin.PeakPrivateBytes(p.process.PID()))
	if s.reportsGPU() {
		f.GpuPercent = s.gpuPercent(p)
	}
	if startup > 0 {
		f.StartupMs = milliseconds(startup)
	}
	s.footprint.report(f)
}

// scriptFootprint returns the sizes of a job whose scripts each have the given private memory.
func scriptFootprint(layout *model.Layout, private uint64) *weirv1.Footprint {
	size := program.SizeOf(layout)
	base := program.TrainingBytes(program.Load{Size: size})
	each := program.TrainingBytes(program.Load{Size: size, Replicas: 1, ScriptBytes: int64(private)}) - base
	return &weirv1.Footprint{ModelBytes: uint64(size.Trained), BaseBytes: uint64(base), ReplicaBytes: uint64(each), RestartsReplicas: true}
}
