package bench

import (
	"context"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/blob"
)

const (
	// storeListInterval is much shorter than the life of a superseded checkpoint.
	storeListInterval = 2 * time.Second
	// sampleInterval has 25 ticks of the kernel's CPU accounting.
	sampleInterval = 250 * time.Millisecond
	// serialCores is the most that one thread uses together with the daemons and the garbage collector.
	serialCores = 1.25
)

// reading is the state of a cluster at the end of a phase.
type reading struct {
	at         time.Time
	cpu        time.Duration
	cacheBytes int64
}

// clusterMeter measures the CPU time, caches and blob store of a development cluster from outside, and thus in the
// same way for every release.
type clusterMeter struct {
	cluster *peerCluster
	first   reading
	// clientCPU is added to later readings.
	clientCPU time.Duration
	// objects has every object that was listed, with the time at which it was first written. Read it only after stop.
	objects map[string]blob.Object
	// samples has the CPU time at every sampleInterval. Read it only after stop.
	samples []reading
	// stop lists the store for the last time. It may be called repeatedly.
	stop func() error
}

func startMeter(ctx context.Context, cluster *peerCluster) (*clusterMeter, error) {
	m := &clusterMeter{cluster: cluster, objects: make(map[string]blob.Object)}
	if err := m.listStore(ctx); err != nil {
		return nil, err
	}
	m.first = m.read(time.Now())
	stopped, done := make(chan struct{}), make(chan error)
	go func() {
		done <- m.watch(ctx, stopped)
	}()
	m.stop = sync.OnceValue(func() error { close(stopped); return <-done })
	return m, nil
}

// watch samples the CPU time and lists the store until stopped is closed.
func (m *clusterMeter) watch(ctx context.Context, stopped <-chan struct{}) error {
	sample, list := time.Tick(sampleInterval), time.Tick(storeListInterval)
	for {
		select {
		case <-sample:
			m.samples = append(m.samples, reading{at: time.Now(), cpu: cpuTimeOfTree(m.cluster.dev.Process.Pid)})
		case <-list:
			if err := m.listStore(ctx); err != nil {
				return err
			}
		case <-stopped:
			return m.listStore(ctx)
		}
	}
}

func (m *clusterMeter) listStore(ctx context.Context) error {
	objects, err := m.cluster.store.List(ctx, "")
	for _, object := range objects {
		if known, ok := m.objects[object.Key]; ok {
			object.Modified = known.Modified // Reusing an object touches it.
		}
		m.objects[object.Key] = object
	}
	return err
}

// read measures the cluster now, for a phase that has just ended at the given time.
func (m *clusterMeter) read(at time.Time) reading {
	r := reading{at: at, cpu: m.clientCPU + cpuTimeOfTree(m.cluster.dev.Process.Pid)}
	caches, _ := filepath.Glob(filepath.Join(m.cluster.dir, "cluster", "*tables")) // the pattern is valid
	for _, cache := range caches {
		r.cacheBytes += directorySize(cache)
	}
	return r
}

// between returns the cost of the period between two readings. Call it after stop.
func (m *clusterMeter) between(from, to reading) Cost {
	c := Cost{Seconds: to.at.Sub(from.at).Seconds(), CPUSeconds: (to.cpu - from.cpu).Seconds(), CacheBytes: to.cacheBytes}
	for _, object := range m.objects {
		if object.Modified.After(from.at) && !object.Modified.After(to.at) {
			c.StoredBytes += object.Bytes
		}
	}
	for i := 1; i < len(m.samples); i++ {
		before, after := m.samples[i-1], m.samples[i]
		if (after.cpu - before.cpu).Seconds() <= serialCores*after.at.Sub(before.at).Seconds() {
			c.SerialSeconds += max(0, min(after.at.Sub(from.at), to.at.Sub(from.at))-max(before.at.Sub(from.at), 0)).Seconds()
		}
	}
	c.StoreLoad = m.cluster.slow.load(period{from.at, to.at})
	return c
}

// directorySize returns the size of the files below dir. It skips those that are removed meanwhile.
func directorySize(dir string) (size int64) {
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error { // The function returns no error.
		if err == nil && entry.Type().IsRegular() {
			if info, err := entry.Info(); err == nil {
				size += info.Size()
			}
		}
		return nil
	})
	return size
}
