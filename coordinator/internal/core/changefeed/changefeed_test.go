package changefeed

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
)

func runsChanged(ids ...string) state.Changes {
	changes := state.Changes{Runs: make(map[string]bool)}
	for _, id := range ids {
		changes.Runs[id] = true
	}
	return changes
}

func allRuns(string) bool { return true }

// stubSource returns summaries and progress that contain only run ids.
type stubSource struct{}

func (stubSource) RunSummaries(ids map[string]bool) (list []*weirv1.RunSummary) {
	for _, id := range slices.Sorted(maps.Keys(ids)) {
		list = append(list, &weirv1.RunSummary{Id: id})
	}
	return list
}

func (stubSource) RunProgress(ids []string) (list []*weirv1.RunProgress) {
	for _, id := range ids {
		list = append(list, &weirv1.RunProgress{Id: id})
	}
	return list
}

func TestUpdatesAreBatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := New()
		f.AddEntry(nil, runsChanged("nobody watches"), allRuns)
		seen, unsubscribe := f.Subscribe()
		defer unsubscribe()
		go f.Run(t.Context(), stubSource{})
		time.Sleep(time.Minute) // fake clock

		start := time.Now()
		f.AddEntry(nil, runsChanged("a"), allRuns)
		f.AddEntry(&weirv1.Entry{Command: &weirv1.Entry_SetAlias{}}, runsChanged("b"), allRuns)
		f.NoteProgress("c")
		_, _, published := f.Since(seen)
		<-published
		updates, count, published := f.Since(seen)
		if len(updates) != 1 || len(updates[0].Runs) != 2 || !updates[0].Versions || len(updates[0].Progressed) != 1 {
			t.Fatalf("got %v", updates)
		}
		if elapsed := time.Since(start); elapsed > minInterval/2 {
			t.Errorf("the first change after an idle period was published after %v", elapsed)
		}
		f.AddEntry(nil, runsChanged("a"), allRuns)
		<-published
		if elapsed := time.Since(start); elapsed < minInterval {
			t.Errorf("the second update came only %v after the first change", elapsed)
		}
		if updates, _, _ := f.Since(count); len(updates) != 1 || len(updates[0].Runs) != 1 {
			t.Errorf("got %v", updates)
		}
	})
}

func TestLaggingSubscriberGetsFullInvalidation(t *testing.T) {
	f := New()
	seen, unsubscribe := f.Subscribe()
	for i := range maxBacklog {
		f.AddEntry(nil, runsChanged(fmt.Sprint(i)), allRuns)
		f.publish(stubSource{})
	}
	if updates, _, _ := f.Since(seen); len(updates) != maxBacklog || updates[0].Runs[0].Id != "0" {
		t.Errorf("got %v", updates)
	}
	f.NoteProgress("a")
	f.publish(stubSource{})
	if updates, count, _ := f.Since(seen); len(updates) != 1 || !updates[0].All || count != maxBacklog+1 {
		t.Errorf("got %v", updates)
	}
	unsubscribe()
	if len(f.recent) > 0 {
		t.Error("updates are retained without subscribers")
	}
}

func TestProgressOfAllRunsIsEventuallyPublished(t *testing.T) {
	f := New()
	_, unsubscribe := f.Subscribe()
	defer unsubscribe()
	for i := range 2*maxProgressed + 1 {
		f.NoteProgress(fmt.Sprint(i))
	}
	published := make(map[string]bool)
	for range 3 {
		f.publish(stubSource{})
		for _, run := range f.recent[len(f.recent)-1].Progressed {
			published[run.Id] = true
		}
	}
	if len(published) != 2*maxProgressed+1 {
		t.Errorf("%d of %d runs were published", len(published), 2*maxProgressed+1)
	}
}
