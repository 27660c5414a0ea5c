package serve

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/model/runtime"
	"github.com/weir-ml/weir/serve/protocol"
)

// mortal has a process of its own, which some records end.
type mortal struct {
	engine
	killers []float32 // their widths
	deaths  *int
	// misfortunes are deaths that no request has caused.
	misfortunes int
	// rests lets the process begin anew only after it has refused a request.
	rests, isResting bool
}

func (m *mortal) predict(ctx context.Context, jobs []*job) error {
	if m.isResting {
		m.isResting = false
		return protocol.Refuse(http.StatusServiceUnavailable, "the process begins anew in 4s")
	}
	for _, j := range jobs {
		for _, width := range m.killers {
			if m.misfortunes > 0 || j.question.Records.Features[0] == width {
				m.misfortunes--
				*m.deaths++
				m.isResting = m.rests
				return fmt.Errorf("predict: %w", new(runtime.EndedError))
			}
		}
	}
	return m.engine.predict(ctx, jobs)
}

func newMortal(t *testing.T, misfortunes int, killers ...float32) (servable, *int) {
	s, deaths := newCatalogue(t), new(int)
	s.engine, s.takesTurns = &mortal{engine: s.engine, killers: killers, deaths: deaths, misfortunes: misfortunes}, true
	return s, deaths
}

func askWidths(t *testing.T, s servable, widths ...int) (batch []*item) {
	for _, width := range widths {
		j := ask(t, s, fmt.Sprintf(`{"width":%d,"height":2,"city":"Rome","date":"2001-01-14","tags":"red"}`, width))
		batch = append(batch, &j.item)
	}
	return batch
}

func errorsOf(batch []*item) string {
	var all []string
	for _, item := range batch {
		all = append(all, fmt.Sprint(codeOf(item.Value.err)))
	}
	return strings.Join(all, " ")
}

func TestARequestThatEndsTheProcessHarmsNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, deaths := newMortal(t, 0, 13)
		batch := askWidths(t, s, 1, 13, 2, 13, 3)
		compute(batch, maxTestBytes)
		if got := errorsOf(batch); got != "200 500 200 500 200" || *deaths != 2 {
			t.Errorf("answers %s after %d deaths", got, *deaths)
		}
		if err := batch[1].Value.err; !strings.Contains(err.Error(), "this request repeatedly crashes the model's process and is blocked for 10 minutes") {
			t.Errorf("the request hears: %v", err)
		}
		again := askWidths(t, s, 13)
		if compute(again, maxTestBytes); errorsOf(again) != "500" || *deaths != 2 {
			t.Errorf("when it is asked again: %s after %d deaths", errorsOf(again), *deaths)
		}
		time.Sleep(refusalTime)
		if compute(again, maxTestBytes); errorsOf(again) != "500" || *deaths != 4 {
			t.Errorf("after a while: %s after %d deaths", errorsOf(again), *deaths)
		}
	})
}

func TestAProcessThatWasKilledCostsNoRequest(t *testing.T) {
	s, deaths := newMortal(t, 1, 13)
	for range 3 {
		batch := askWidths(t, s, 1)
		if compute(batch, maxTestBytes); batch[0].Value.err != nil {
			t.Error(batch[0].Value.err)
		}
	}
	if *deaths != 1 || len(s.suspects.byBody) != 0 {
		t.Errorf("%d deaths, %d suspects", *deaths, len(s.suspects.byBody))
	}
}

func TestAProcessThatRestsClearsNobody(t *testing.T) {
	s, deaths := newMortal(t, 0, 13)
	s.engine.(*mortal).rests = true
	for try, want := range []string{"503", "500", "500"} {
		batch := askWidths(t, s, 13)
		if compute(batch, maxTestBytes); errorsOf(batch) != want {
			t.Errorf("try %d: %s, want %s", try, errorsOf(batch), want)
		}
	}
	if *deaths != 2 {
		t.Errorf("the request has ended the process %d times", *deaths)
	}
}

func TestSuspectsAreBounded(t *testing.T) {
	var s suspects
	for i := range 2 * maxSuspects {
		if err := s.add([]byte(fmt.Sprint(i)), true, errors.New("gone"), time.Now()); err != nil || len(s.byBody) > maxSuspects {
			t.Fatal(i, len(s.byBody), err)
		}
	}
}
