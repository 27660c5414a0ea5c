package serve

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/weir-ml/weir/internal/model/runtime"
)

// compute answers requests for one model. Each has the same answer as if it were alone.
func compute(batch []*item, maxBytes int) {
	var some [maxTogether]*job
	ready := some[:0]
	for _, item := range batch {
		j := item.Value
		j.times.began = time.Now()
		if j.err = j.ctx.Err(); j.err != nil {
			continue
		}
		if j.err = guard(func() error { return j.model.protocol.Decode(j.request, maxBytes, &j.question) }); j.err == nil {
			ready = append(ready, j)
		}
		j.times.decoding = time.Since(j.times.began)
	}
	if !predictTogether(ready) {
		for i := range ready {
			predictAlone(ready[i : i+1])
		}
	}
	for _, j := range ready {
		if j.err == nil {
			began := time.Now()
			j.err = guard(func() (err error) {
				j.answer, err = j.model.protocol.Encode(j.request, &j.question, &j.result)
				return err
			})
			j.times.encoding = time.Since(began)
		}
	}
}

// predictTogether reports whether all have their results. The context of none of them may end the others.
func predictTogether(jobs []*job) bool {
	if len(jobs) < 2 || jobs[0].model.unmerged {
		return false
	}
	predict(jobs)
	if ended := new(runtime.EndedError); errors.As(jobs[0].err, &ended) {
		for _, j := range jobs {
			_ = j.model.suspects.add(j.request.Body, false, ended, time.Now()) // Who is to blame is seen when each is alone.
		}
	}
	return jobs[0].err == nil
}

// predictAlone predicts one job. If the process of its model ends, it is asked again, and is to blame if that happens twice.
func predictAlone(one []*job) {
	j := one[0]
	if !j.model.takesTurns {
		predict(one)
		return
	}
	for {
		if j.err = j.model.suspects.check(j.request.Body, time.Now()); j.err != nil {
			return
		}
		predict(one)
		ended := new(runtime.EndedError)
		if !errors.As(j.err, &ended) {
			if j.err == nil { // Else the process may have been resting, and has not seen it.
				j.model.suspects.clear(j.request.Body)
			}
			return
		}
		if j.err = j.model.suspects.add(j.request.Body, true, ended, time.Now()); j.err != nil {
			return
		}
	}
}

// predict predicts jobs in one go. The first one has the error.
func predict(jobs []*job) {
	first := jobs[0]
	ctx := first.ctx
	if len(jobs) > 1 {
		ctx = context.WithoutCancel(ctx)
	}
	began := time.Now()
	first.err = guard(func() error { return first.model.predict(ctx, jobs) })
	took := time.Since(began) / time.Duration(len(jobs))
	for _, j := range jobs {
		j.times.predicting = took
	}
}

// panicError is what happened within a model.
type panicError struct {
	value any
	stack []byte
}

func (e *panicError) Error() string { return fmt.Sprintf("panic: %v\n%s", e.value, e.stack) }

// guard turns a panic of a model into an error: others live in the same process.
func guard(work func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = &panicError{value, debug.Stack()}
		}
	}()
	return work()
}
