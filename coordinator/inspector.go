package coordinator

import (
	"context"
	"sync"

	"github.com/weir-ml/weir/internal/blob/cas"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// inspector reads one table after the other. That takes longer than some callers wait: who comes back finds it going on, or done.
type inspector struct {
	asked chan *inspection // when it is full, more are refused
	mu    sync.Mutex       // guards byKey
	byKey map[string]*inspection
}

type inspection struct {
	key  string
	file cas.File
	// done is closed when the others are set.
	done    chan struct{}
	profile *tableProfile
	err     error
}

// maxInspections is how many tables may wait.
const maxInspections = 16

func newInspector() *inspector {
	return &inspector{asked: make(chan *inspection, maxInspections), byKey: make(map[string]*inspection)}
}

// ask waits for the profile of a file.
func (i *inspector) ask(ctx context.Context, key string, file cas.File) (*tableProfile, error) {
	i.mu.Lock()
	job := i.byKey[key]
	if job == nil {
		job = &inspection{key: key, file: file, done: make(chan struct{})}
		select {
		case i.asked <- job:
			i.byKey[key] = job
		default:
			i.mu.Unlock()
			return nil, status.Error(codes.ResourceExhausted, "too many tables are queued for inspection; try again in a minute")
		}
	}
	i.mu.Unlock()
	select {
	case <-job.done:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	i.forget(job)
	return job.profile, job.err
}

func (i *inspector) forget(job *inspection) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.byKey[job.key] == job {
		delete(i.byKey, job.key)
	}
}

// run reads what is asked for until ctx ends.
func (i *inspector) run(ctx context.Context, read func(context.Context, *inspection) (*tableProfile, error)) {
	var last *inspection
	for {
		select {
		case <-ctx.Done():
			return
		case job := <-i.asked:
			if last != nil {
				i.forget(last) // Nobody has come back for it.
			}
			job.profile, job.err = read(ctx, job)
			close(job.done)
			last = job
		}
	}
}
