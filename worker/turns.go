package worker

import (
	"errors"
	"slices"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/model"
)

// shardLink connects a shard to the others of its replica: through a parameter server in training, and within the worker
// in takeTurns.
type shardLink interface {
	model.Exchange
	program.Link
}

// takeTurns computes all shards of a batch in this worker, with only one of them in memory at a time (G16).
//
// A shard that needs a message which does not exist yet cannot wait, because the sender needs its memory. Its link fails
// instead, and compute is called again from the beginning once the message exists. That repeats work, but the shards run
// the same code as in training, and so compute the same bits.
func takeTurns(shards int, compute func(shard int, link shardLink) error) error {
	messages := make(map[messageKey][]float32)
	var unfinished []*turnLink
	for shard := range shards {
		unfinished = append(unfinished, &turnLink{shard: shard, messages: messages})
	}
	for len(unfinished) > 0 {
		i := slices.IndexFunc(unfinished, (*turnLink).isReady)
		if i < 0 {
			return errors.New("all shards wait for each other")
		}
		link := unfinished[i]
		unfinished = slices.Delete(unfinished, i, i+1)
		link.awaited = nil
		err := compute(link.shard, link)
		if link.awaited != nil {
			unfinished = append(unfinished, link)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// messageKey identifies a message by its sender and phase.
type messageKey struct{ shard, phase int }

// turnLink is the shardLink of takeTurns.
type turnLink struct {
	shard    int
	messages map[messageKey][]float32 // shared by all shards
	awaited  *messageKey              // the message that ended the shard's last turn, or nil
}

var errNotPosted = errors.New("another shard must be computed first")

func (l *turnLink) isReady() bool {
	if l.awaited == nil {
		return true
	}
	_, exists := l.messages[*l.awaited]
	return exists
}

// Post keeps the first of several messages, as a parameter server does.
func (l *turnLink) Post(phase int, values []float32) error {
	key := messageKey{l.shard, phase}
	if _, exists := l.messages[key]; !exists {
		l.messages[key] = slices.Clone(values)
	}
	return nil
}

func (l *turnLink) Take(shard, phase int, dst []float32) error {
	_, err := l.TakeAll(shard, phase, dst)
	return err
}

func (l *turnLink) TakeAll(shard, phase int, buffer []float32) ([]float32, error) {
	key := messageKey{shard, phase}
	values, exists := l.messages[key]
	if !exists {
		l.awaited = &key
		return buffer, errNotPosted
	}
	return append(buffer[:0], values...), nil
}
