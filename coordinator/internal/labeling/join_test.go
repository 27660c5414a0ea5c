package labeling

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

const requestTime = 1e6

// latestValue is the definition of a label of one of the records of a request.
func latestValue(all []*weirv1.RequestFeedback, w *weirv1.LabelWindow, record, records uint32) string {
	value, at := *w.Otherwise, uint64(requestTime)
	for _, f := range all {
		isForRecord := (f.Record == nil && records == 1) || (f.Record != nil && *f.Record == record)
		if isForRecord && f.Name == w.Name && f.Time >= at && f.Time <= requestTime+1000*w.WindowMs {
			value, at = f.Value, f.Time
		}
	}
	return fmt.Sprint(value)
}

func TestLabelIsTheLatestValueInItsWindow(t *testing.T) {
	windows := []*weirv1.LabelWindow{{Name: "click", WindowMs: 4, Otherwise: new(0.0)}, {Name: "order", WindowMs: 8, Otherwise: new(-1.0)}}
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		records := 1 + random.Uint32N(3)
		logged := &weirv1.LoggedRecords{Id: new(uint64(7)), Columns: []*weirv1.LoggedColumn{{Name: "item", Values: make([][]byte, records)}}}
		request := &weirv1.LabelRequest{Time: requestTime, Labels: windows, Records: must(proto.Marshal(logged))}
		j := newJoin()
		j.receive(&weirv1.LabelEvents{Requests: []*weirv1.LabelRequest{request}})
		var all []*weirv1.RequestFeedback
		for _, ms := range random.Perm(10) { // Gateways upload independently, so feedback arrives in any order.
			f := &weirv1.RequestFeedback{Id: 7, Time: requestTime + 1000*uint64(ms), Name: windows[random.IntN(2)].Name, Value: random.Float64()}
			if random.IntN(3) > 0 {
				f.Record = new(random.Uint32N(records + 1))
			}
			all = append(all, f)
		}
		j.receive(&weirv1.LabelEvents{Outcomes: all})
		var got table
		j.close(request, &got)
		if s := j.status(); len(got.rows) != int(records) || s.Pending+s.Unmatched != 0 {
			t.Fatalf("seed %d: %d rows for %d records; counts: %v", seed, len(got.rows), records, s)
		}
		for record := range records {
			want := []string{latestValue(all, windows[0], record, records), latestValue(all, windows[1], record, records)}
			if labels := got.rows[record][1:3]; !slices.Equal(labels, want) {
				t.Fatalf("seed %d: record %d has the labels %v, want %v", seed, record, labels, want)
			}
		}
	}
}
