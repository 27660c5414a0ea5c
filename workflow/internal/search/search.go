// Package search makes the decisions of an adaptive hyperparameter search: which values the next trial gets, and which
// trials are pruned.
//
// A search is a loop with a history (weirv1.Search). The leader derives new events with Study.Next and commits them,
// and the replicated state machine appends them with Apply. A decision depends only on the seed and on the events
// before it, so a new leader needs nothing but the history. Sampling is outside the state machine: it can improve in a
// later release without changing the meaning of a log.
package search

import (
	"encoding/json"
	"fmt"
	"math"
	"strconv"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// TPE is the value of Search.sampler for the tree-structured Parzen estimator.
const TPE = "tpe"

const (
	suggested = weirv1.SearchEventKind_SEARCH_EVENT_KIND_SUGGESTED
	promoted  = weirv1.SearchEventKind_SEARCH_EVENT_KIND_PROMOTED
	pruned    = weirv1.SearchEventKind_SEARCH_EVENT_KIND_PRUNED
	finished  = weirv1.SearchEventKind_SEARCH_EVENT_KIND_FINISHED
)

// Study is what the decisions of a search depend on.
type Study struct {
	// Loop holds the trials and the history. Next does not modify it.
	Loop *weirv1.Children
	// Each, Seed and Step determine the samples, as for sweep.Values.
	Each json.RawMessage
	Seed uint64
	Step string
	// Original is the loop that this one reproduces, or nil. Its values and pruning decisions are repeated, whatever
	// the order in which results arrive now.
	Original *weirv1.Children
}

// Curve holds the values that a trial has logged for the pruning metric.
type Curve struct {
	// Steps is ascending, and has the training step of each value.
	Steps  []uint64
	Values []float64
	// Logged names all metrics of the step, for the warning if Values is empty.
	Logged []string
}

// Next returns the events that are due: the rungs that trials have reached, the results of those that have ended, and
// suggestions for as many trials as may start. curves holds the metrics by trial. It may omit running trials, but the
// curve of a trial that has ended must be complete.
func (s Study) Next(curves map[int]Curve) ([]*weirv1.SearchEvent, error) {
	s.Loop = proto.CloneOf(s.Loop)
	var events []*weirv1.SearchEvent
	add := func(event *weirv1.SearchEvent) {
		if err := Apply(s.Loop, event); err != nil {
			panic("search: " + err.Error())
		}
		events = append(events, event)
	}
	active := 0
	for i, trial := range s.Loop.List {
		if trial.Recorded || trial.Each == "" {
			continue
		}
		curve := curves[i]
		for event := s.nextRung(i, curve); event != nil; event = s.nextRung(i, curve) {
			add(event)
		}
		switch {
		case trial.Pruned:
		case hasEnded(trial):
			add(s.result(i, curve))
		default:
			active++
		}
	}
	for i, trial := range s.Loop.List {
		if trial.Each != "" || active >= int(s.Loop.AtMost) {
			continue
		}
		each, err := s.suggest(i)
		if err != nil {
			return nil, err
		}
		add(&weirv1.SearchEvent{Kind: suggested, Trial: uint32(i), Each: each})
		active++
	}
	return events, nil
}

// result returns the event for a trial that has ended without being pruned.
func (s Study) result(index int, curve Curve) *weirv1.SearchEvent {
	trial := s.Loop.List[index]
	event := &weirv1.SearchEvent{Kind: finished, Trial: uint32(index)}
	if trial.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		return event
	}
	if score, err := strconv.ParseFloat(trial.Outputs[s.Loop.Score], 64); err == nil {
		event.Value = finite(score)
	}
	event.Reason = s.pruningWarning(index, curve)
	return event
}

// maxHistory bounds the history. One pass over the largest search fits, so only repeated retries can reach it. Later
// events still take effect.
const maxHistory = 1 << 15

// Apply appends an event to the history of a loop, and updates its trial. The caller must cancel the run of a pruned
// trial. An event that does not fit the state of its trial is an error and changes nothing.
func Apply(loop *weirv1.Children, event *weirv1.SearchEvent) error {
	if int(event.GetTrial()) >= len(loop.List) {
		return fmt.Errorf("there is no trial %d", event.GetTrial())
	}
	trial := loop.List[event.GetTrial()]
	isOpen := trial.Each != "" && !trial.Recorded
	switch kind := event.GetKind(); {
	case kind == suggested && trial.Each == "" && event.Each != "":
		trial.Each = event.Each
	case kind == promoted && isOpen:
	case kind == pruned && isOpen:
		// This also applies to a trial that has just ended, so that the outcome does not depend on how fast it ran.
		trial.State = weirv1.RunState_RUN_STATE_CANCELLED
		trial.Pruned = true
		trial.Recorded = true
		trial.Outputs, trial.Reason = nil, event.Reason
	case kind == finished && isOpen && hasEnded(trial):
		trial.Recorded = true
		if event.Reason != "" {
			trial.Reason = event.Reason
		}
	default:
		return fmt.Errorf("event %d does not apply to trial %d", kind, event.GetTrial())
	}
	if len(loop.Search.History) < maxHistory {
		stored := &weirv1.SearchEvent{Kind: event.Kind, Trial: event.Trial, Step: event.Step, Value: event.Value}
		loop.Search.History = append(loop.Search.History, stored)
	}
	return nil
}

func hasEnded(trial *weirv1.Child) bool {
	return trial.State != weirv1.RunState_RUN_STATE_PENDING && trial.State != weirv1.RunState_RUN_STATE_RUNNING
}

// finite returns nil for NaN and the infinities.
func finite(x float64) *float64 {
	if math.IsNaN(x) || math.IsInf(x, 0) {
		return nil
	}
	return &x
}

// loss orients a value so that lower is better. best is "highest" or "lowest".
func loss(value float64, best string) float64 {
	if best == "highest" {
		return -value
	}
	return value
}

// original returns the trial that a trial reproduces, or nil.
func (s Study) original(index int) *weirv1.Child {
	if list := s.Original.GetList(); index < len(list) && list[index].Each != "" {
		return list[index]
	}
	return nil
}
