package serve

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/protocol"
)

// compute decodes, predicts and encodes a batch of requests for one model. Batching changes no response (Z3).
func compute(batch []*item, maxBytes int) {
	var buffer [maxBatchSize]*job
	ready, repeatedBytes := buffer[:0], 0
	for _, item := range batch {
		j := item.Value
		j.times.startedAt, j.cores = time.Now(), batch[0].Value.cores
		if j.err = j.ctx.Err(); j.err != nil {
			continue
		}
		if j.err = recoverPanic(func() error { return j.model.codec().Decode(j.request, maxBytes, &j.query) }); j.err == nil {
			j.err = checkExplanation(j)
		}
		repeatedBytes += j.query.RepeatedBytes()
		if j.err == nil && j.query.RepeatedBytes() > 0 && repeatedBytes > 4*maxBytes {
			j.err, j.query = protocol.ErrOverloaded, protocol.Query{} // The queue counted only the bodies, not the broadcast values.
		}
		if j.err == nil {
			ready = append(ready, j)
		}
		j.times.decodeTime = time.Since(j.times.startedAt)
	}
	if !predictBatch(ready) {
		for i := range ready {
			predictAlone(ready[i : i+1])
		}
	}
	for _, j := range ready {
		if j.err == nil && j.query.Explains() {
			start := time.Now()
			j.err = recoverPanic(func() error { return explain(j) })
			j.times.modelEnd = time.Now()
			j.times.predictTime += j.times.modelEnd.Sub(start)
		}
		if j.err == nil {
			start := time.Now()
			j.err = recoverPanic(func() (err error) {
				if j.query.Top().Count > 0 {
					if err := rank(j, maxBytes); err != nil {
						return err
					}
				}
				j.response, err = j.model.codec().Encode(j.request, &j.query, &j.result)
				return err
			})
			j.times.encodeStart, j.times.encodeTime = start, time.Since(start)
		}
	}
}

// predictBatch predicts the jobs in one call and reports whether it succeeded. If not, the caller retries each alone.
func predictBatch(jobs []*job) bool {
	// A request with broadcast inputs is a batch already, and joining it with others would repeat its lookups.
	isAlone := func(j *job) bool {
		searches := j.query.Top().SearchesCatalog
		return searches != jobs[0].query.Top().SearchesCatalog || (!searches && len(j.query.Records.Shared) > 0)
	}
	if len(jobs) < 2 || jobs[0].model.noBatching || slices.ContainsFunc(jobs, isAlone) {
		return false
	}
	predict(jobs)
	if ended := new(imported.EndedError); errors.As(jobs[0].err, &ended) {
		for _, j := range jobs {
			_ = j.model.crashes.add(j.request.Body, false, ended, time.Now()) // The retries show which request caused the crash.
		}
	}
	return jobs[0].err == nil
}

// predictAlone predicts a single job. If the model's process crashes, the job is retried, and it is blocked after the
// second crash.
func predictAlone(single []*job) {
	j := single[0]
	if !j.model.isSerial {
		predict(single)
		return
	}
	for {
		if j.err = j.model.crashes.check(j.request.Body, time.Now()); j.err != nil {
			return
		}
		predict(single)
		ended := new(imported.EndedError)
		if !errors.As(j.err, &ended) {
			if j.err == nil { // Any other error may mean that the process is still restarting and never saw the request.
				j.model.crashes.clear(j.request.Body)
			}
			return
		}
		if j.err = j.model.crashes.add(j.request.Body, true, ended, time.Now()); j.err != nil {
			return
		}
	}
}

// predict calls the model once for all jobs and stores the error in the first. A batch ignores cancellation, so that
// one client's disconnect does not fail the other requests.
func predict(jobs []*job) {
	first := jobs[0]
	ctx := first.ctx
	if len(jobs) > 1 {
		ctx = context.WithoutCancel(ctx)
	}
	start := time.Now()
	first.err = recoverPanic(func() error { return first.model.predict(ctx, jobs) })
	elapsed := time.Since(start)
	for _, j := range jobs {
		j.times.predictTime = elapsed / time.Duration(len(jobs))
		j.times.modelStart, j.times.modelEnd, j.times.batchSize = start, start.Add(elapsed), len(jobs)
	}
}

// panicError is a panic recovered from a model.
type panicError struct {
	value any
	stack []byte
}

func (e *panicError) Error() string { return fmt.Sprintf("panic: %v\n%s", e.value, e.stack) }

// recoverPanic calls work and returns a panic as an error, so that it cannot crash the other models in the process.
func recoverPanic(work func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = &panicError{value, debug.Stack()}
		}
	}()
	return work()
}
