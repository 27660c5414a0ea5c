package labeling

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/serve/feedback"
	"github.com/weir-ml/weir/serve/traffic"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Two leaders take turns at random, each unaware of the other, and are restarted at random.
func testEachWindowClosesOnceAcrossLeaders(t *testing.T, seed uint64) {
	const requests, window = 12, time.Minute
	ctx, dir, rng := t.Context(), t.TempDir(), rand.New(rand.NewPCG(seed, 0))
	store, d := must(blob.Open(ctx, "mem://")), &weirv1.Deployment{Name: "shop"}
	route := &weirv1.Route{
		Name: d.Name, LabelLog: traffic.LabelLogID(d.Name, d.CreatedAt.AsTime()),
		Labels: []*weirv1.LabelWindow{{Name: "click", WindowMs: uint64(window.Milliseconds()), Otherwise: new(0.0)}},
	}
	journal := must(feedback.Open(dir, slog.New(slog.DiscardHandler)))
	journalCtx, stop := context.WithCancel(ctx)
	defer synctest.Wait()
	defer stop()
	go func() { _ = journal.Run(journalCtx) }()
	serve := func(id int) {
		journal.RecordRequest(route, must(proto.Marshal(&weirv1.LoggedRecords{Id: new(feedback.HashID(strconv.Itoa(id))), Columns: []*weirv1.LoggedColumn{
			{Name: "item", Storage: "text", Values: [][]byte{fmt.Appendf(nil, "a%d", id), fmt.Appendf(nil, "b%d", id)}},
		}})))
	}
	report := func(id, record int) {
		journal.Handle(ctx, route, fmt.Appendf(nil, `{"id": "%d", "record": %d, "values": {"click": true}}`, id, record))
	}
	var leaders [2]*joiner
	advance := func(elapsed time.Duration) {
		time.Sleep(elapsed)
		synctest.Wait()
		if err := (&feedback.LabelUploader{Dir: dir, Store: store}).Upload(ctx); err != nil {
			t.Fatal(err)
		}
		i := rng.IntN(2)
		if leaders[i] == nil || rng.IntN(4) == 0 {
			leaders[i] = must(openJoiner(ctx, store, d))
		}
		if _, err := leaders[i].round(ctx, time.Now(), window, nil); err != nil {
			leaders[i] = nil
		}
	}
	var want []string
	for id := range requests {
		serve(id)
		advance(20 * time.Second)
		report(id, 1)
		want = append(want, fmt.Sprintf("a%d=0", id), fmt.Sprintf("b%d=1", id))
	}
	serve(requests - 1)               // repeated
	report(requests-1, 1)             // duplicate
	report(requests-1, 2)             // malformed
	report(0, 0)                      // late
	report(99, 0)                     // unmatched
	journal.RecordRequest(route, nil) // lost
	journal.Handle(ctx, route, []byte(`{"id": 1`))
	if err := store.Put(ctx, Dir(d)+feedback.LabelSegmentDir+"broken", []byte("?")); err != nil {
		t.Fatal(err)
	}
	for range 8 {
		advance(2 * time.Minute)
	}
	last := must(openJoiner(ctx, store, d))
	must(last.round(ctx, time.Now(), window, nil))

	files := must(Files(ctx, store, d))
	if got := readLabels(t, store, d); !slices.Equal(got, want) {
		t.Errorf("seed %d: records %v, want %v", seed, got, want)
	}
	if s := last.status(); !proto.Equal(s, &weirv1.LabelStatus{
		Files: uint64(len(files)), Records: 2 * requests, Received: requests + 4, Matched: requests,
		RepeatedRequests: 1, Duplicate: 1, Malformed: 1, Late: 1, Unmatched: 1, LostRequests: 1, Rejected: 1, DamagedSegments: 1,
	}) {
		t.Errorf("counts: %v", s)
	}
	if left := must(store.List(ctx, Dir(d)+feedback.LabelSegmentDir)); len(left) > 0 {
		t.Errorf("segments remain after their windows: %v", left)
	}
}

// readLabels returns the labeled records of a deployment as ITEM=CLICK.
func readLabels(t *testing.T, store blob.Store, d *weirv1.Deployment) (records []string) {
	for _, f := range must(Files(t.Context(), store, d)) {
		table := dataloader.Source{Files: []dataloader.File{{Path: source.PathOf(f.File), Bytes: f.Bytes, SHA256: f.Digest}}}
		must(0, table.Read(t.Context(), source.New(store, nil).Open, []string{"item", "click"}, func(fields []string, _ *dataloader.Place) error {
			records = append(records, fmt.Sprintf("%s=%g", fields[0], must(strconv.ParseFloat(fields[1], 64))))
			return nil
		}))
	}
	return records
}
