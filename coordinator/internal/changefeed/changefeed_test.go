package changefeed

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
)

func runsChanged(ids ...string) state.Changes {
	changes := state.Changes{Runs: make(map[string]bool)}
	for _, id := range ids {
		changes.Runs[id] = true
	}
	return changes
}

func each(string) bool { return true }

// echo says of runs no more than their ids.
type echo struct{}

func (echo) RunSummaries(ids map[string]bool) (list []*weirv1.RunSummary) {
	for _, id := range slices.Sorted(maps.Keys(ids)) {
		list = append(list, &weirv1.RunSummary{Id: id})
	}
	return list
}

func (echo) RunProgress(ids []string) (list []*weirv1.RunProgress) {
	for _, id := range ids {
		list = append(list, &weirv1.RunProgress{Id: id})
	}
	return list
}

func TestABulletinGathersWhatComesTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New()
		b.AddEntry(nil, runsChanged("nobody watches"), each)
		seen, leave := b.Subscribe()
		defer leave()
		go b.Run(t.Context(), echo{})
		time.Sleep(time.Minute) // of the test's own clock

		began := time.Now()
		b.AddEntry(nil, runsChanged("a"), each)
		b.AddEntry(&weirv1.Entry{Command: &weirv1.Entry_SetAlias{}}, runsChanged("b"), each)
		b.NoteProgress("c")
		_, _, told := b.Since(seen)
		<-told
		news, count, told := b.Since(seen)
		if len(news) != 1 || len(news[0].Runs) != 2 || !news[0].Versions || len(news[0].Progressed) != 1 {
			t.Fatalf("got %v", news)
		}
		if waited := time.Since(began); waited > minInterval/2 {
			t.Errorf("the first change after a quiet time was told after %v", waited)
		}
		b.AddEntry(nil, runsChanged("a"), each)
		<-told
		if waited := time.Since(began); waited < minInterval {
			t.Errorf("the next bulletin came %v after the first change", waited)
		}
		if news, _, _ := b.Since(count); len(news) != 1 || len(news[0].Runs) != 1 {
			t.Errorf("got %v", news)
		}
	})
}

func TestWhoStaysBehindHearsThatSomethingWasMissed(t *testing.T) {
	b := New()
	seen, leave := b.Subscribe()
	for i := range maxBacklog {
		b.AddEntry(nil, runsChanged(fmt.Sprint(i)), each)
		b.publish(echo{})
	}
	if news, _, _ := b.Since(seen); len(news) != maxBacklog || news[0].Runs[0].Id != "0" {
		t.Errorf("got %v", news)
	}
	b.NoteProgress("a")
	b.publish(echo{})
	if news, count, _ := b.Since(seen); len(news) != 1 || !news[0].All || count != maxBacklog+1 {
		t.Errorf("got %v", news)
	}
	leave()
	if len(b.recent) > 0 {
		t.Error("bulletins are kept for nobody")
	}
}

func TestEachOfManyTrainingsHasItsTurn(t *testing.T) {
	b := New()
	_, leave := b.Subscribe()
	defer leave()
	for i := range 2*maxProgressed + 1 {
		b.NoteProgress(fmt.Sprint(i))
	}
	told := make(map[string]bool)
	for range 3 {
		b.publish(echo{})
		for _, run := range b.recent[len(b.recent)-1].Progressed {
			told[run.Id] = true
		}
	}
	if len(told) != 2*maxProgressed+1 {
		t.Errorf("%d of %d were told", len(told), 2*maxProgressed+1)
	}
}
