package bench

import (
	"context"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/blob"
)

// storeListInterval is much shorter than the life of a superseded checkpoint.
const storeListInterval = 2 * time.Second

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
		var err error
		for running := true; running && err == nil; err = m.listStore(ctx) {
			select {
			case <-stopped:
				running = false
			case <-time.After(storeListInterval):
			}
		}
		done <- err
	}()
	m.stop = sync.OnceValue(func() error { close(stopped); return <-done })
	return m, nil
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
