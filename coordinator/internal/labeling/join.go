package labeling

import (
	"cmp"
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
)

const (
	// maxPending bounds the feedback values of one deployment that wait for their windows to close.
	maxPending = 1 << 20
	// maxClosedIDs is the size of each of the two generations of remembered request IDs.
	maxClosedIDs = 1 << 19
)

// join matches feedback with requests. It does no I/O. Times are in Unix microseconds.
type join struct {
	totals  *weirv1.LabelStatus
	pending map[uint64][]outcome // by request ID
	// closed and closedEarlier identify recent requests, to recognize late feedback and retries.
	closed, closedEarlier map[uint64]struct{}
	// opened and openedEarlier hold a hash of the records of recent requests. conflicts has the time of each open request
	// that was repeated with other records, so that its feedback cannot be attributed.
	opened, openedEarlier, conflicts map[uint64]uint64
	// See weirv1.LabelCommit.
	horizon, incompleteUntil uint64
}

type outcome struct {
	time   uint64
	record int64 // -1 if the feedback names none
	name   string
	value  float64 // NaN if it is not a number
}

func newJoin() *join {
	return &join{
		totals: new(weirv1.LabelStatus), pending: make(map[uint64][]outcome), closed: make(map[uint64]struct{}),
		opened: make(map[uint64]uint64), conflicts: make(map[uint64]uint64),
	}
}

func (j *join) isClosed(id uint64) bool {
	_, recent := j.closed[id]
	_, earlier := j.closedEarlier[id]
	return recent || earlier
}

func (j *join) markClosed(id uint64) {
	if len(j.closed) >= maxClosedIDs {
		j.closed, j.closedEarlier = make(map[uint64]struct{}), j.closed
	}
	j.closed[id] = struct{}{}
	delete(j.conflicts, id)
}

// open compares a request with a recent one that had the same ID (J17).
func (j *join) open(r *weirv1.LabelRequest) {
	logged := new(weirv1.LoggedRecords)
	if proto.Unmarshal(r.Records, logged) != nil || logged.Id == nil || j.isClosed(*logged.Id) {
		return
	}
	id, hash := *logged.Id, hashRecords(logged)
	if first := cmp.Or(j.opened[id], j.openedEarlier[id]); first != 0 && first != hash {
		j.conflicts[id] = r.Time
	}
	if len(j.opened) >= maxClosedIDs {
		j.opened, j.openedEarlier = make(map[uint64]uint64), j.opened
	}
	j.opened[id] = hash
}

// hashRecords hashes what identifies the records of a request: their inputs, including the items that a search has
// returned. Predictions and times differ between attempts without changing what feedback refers to.
func hashRecords(logged *weirv1.LoggedRecords) uint64 {
	hash := xxhash.New()
	for _, c := range logged.Columns {
		if strings.HasPrefix(c.Name, "weir_") {
			continue
		}
		for _, value := range c.Values {
			_, _ = hash.Write(binary.AppendUvarint(nil, uint64(len(value)))) // It cannot fail.
			_, _ = hash.Write(value)
		}
	}
	return hash.Sum64()
}

// receive counts the events of a new segment and holds its feedback.
func (j *join) receive(events *weirv1.LabelEvents) {
	for _, n := range events.Lost {
		j.totals.LostRequests += n
	}
	for _, n := range events.Rejected {
		j.totals.Rejected += n
	}
	j.totals.OpenRequests += uint64(len(events.Requests))
	for _, r := range events.Requests {
		j.open(r)
	}
	for _, f := range events.Outcomes {
		j.totals.Received++
		if j.isClosed(f.Id) {
			j.totals.Late++
		} else {
			j.hold(f)
		}
	}
}

func (j *join) hold(f *weirv1.RequestFeedback) {
	if j.totals.Pending >= maxPending {
		j.incompleteUntil = max(j.incompleteUntil, f.Time)
		return
	}
	o := outcome{time: f.Time, record: -1, name: f.Name, value: f.Value}
	if f.Record != nil {
		o.record = int64(*f.Record)
	}
	if f.Label != "" {
		var err error
		if o.value, err = strconv.ParseFloat(model.BooleanAsInteger(f.Label), 64); err != nil || math.IsInf(o.value, 0) {
			o.value = math.NaN()
		}
	}
	j.pending[f.Id] = append(j.pending[f.Id], o)
	j.totals.Pending++
}

// take removes and returns the feedback for a request.
func (j *join) take(id uint64) []outcome {
	outcomes := j.pending[id]
	delete(j.pending, id)
	j.totals.Pending -= uint64(len(outcomes))
	return outcomes
}

// expire discards the feedback before horizon.
func (j *join) expire(horizon uint64) {
	j.horizon = max(j.horizon, horizon)
	maps.DeleteFunc(j.conflicts, func(_, at uint64) bool { return at < j.horizon })
	for id, outcomes := range j.pending {
		kept := slices.DeleteFunc(outcomes, func(o outcome) bool { return o.time < j.horizon })
		j.totals.Pending -= uint64(len(outcomes) - len(kept))
		j.pending[id] = kept
		if len(kept) == 0 {
			delete(j.pending, id)
		}
	}
}

// status returns a copy of the totals. Unmatched is the remainder, so that no value goes uncounted.
func (j *join) status() *weirv1.LabelStatus {
	s := proto.CloneOf(j.totals)
	s.Unmatched = s.Received - min(s.Received, s.Matched+s.Pending+s.Late+s.Duplicate+s.Malformed)
	return s
}

// close adds the labeled records of a request to t. ok reports whether the request closes its ID.
func (j *join) close(r *weirv1.LabelRequest, t *table) (id uint64, ok bool) {
	j.totals.OpenRequests--
	logged := new(weirv1.LoggedRecords)
	switch err := proto.Unmarshal(r.Records, logged); {
	case err == nil && logged.Id == nil:
		j.totals.RequestsWithoutId++
	case err != nil || !isRectangular(logged) || r.Time < j.horizon || r.Time <= j.incompleteUntil:
		j.totals.LostRequests++ // Its feedback may be gone, and the default would be a wrong label.
	case j.isClosed(*logged.Id):
		j.totals.RepeatedRequests++
	case j.conflicts[*logged.Id] != 0:
		j.totals.ConflictingRequests++
		j.totals.Malformed += uint64(len(j.take(*logged.Id)))
		j.markClosed(*logged.Id)
		return *logged.Id, true
	default:
		j.markClosed(*logged.Id)
		j.label(r, logged.Columns, j.take(*logged.Id), t)
		return *logged.Id, true
	}
	return 0, false
}

func isRectangular(logged *weirv1.LoggedRecords) bool {
	return len(logged.Columns) > 0 &&
		!slices.ContainsFunc(logged.Columns, func(c *weirv1.LoggedColumn) bool { return len(c.Values) != len(logged.Columns[0].Values) })
}

func (j *join) label(r *weirv1.LabelRequest, columns []*weirv1.LoggedColumn, outcomes []outcome, t *table) {
	records := len(columns[0].Values)
	labels := make([][]*float64, len(r.Labels))
	for i := range labels {
		labels[i] = make([]*float64, records)
	}
	slices.SortStableFunc(outcomes, func(a, b outcome) int { return cmp.Compare(a.time, b.time) })
	for _, o := range outcomes {
		if o.record < 0 && records == 1 {
			o.record = 0
		}
		switch i := slices.IndexFunc(r.Labels, func(w *weirv1.LabelWindow) bool { return w.Name == o.name }); {
		case i < 0 || o.record < 0 || o.record >= int64(records) || math.IsNaN(o.value):
			j.totals.Malformed++
		case o.time > r.Time+1000*r.Labels[i].WindowMs:
			j.totals.Late++
		case labels[i][o.record] != nil:
			j.totals.Duplicate++
			labels[i][o.record] = &o.value
		default:
			j.totals.Matched++
			labels[i][o.record] = &o.value
		}
	}
	var positions []int
	for _, c := range columns {
		positions = append(positions, t.column(dataloader.Field{
			Name: c.Name, Storage: dataloader.Storage(c.Storage), Decimals: int(c.Decimals), Instant: c.Instant, Quantity: c.Quantity,
		}))
	}
	for _, w := range r.Labels {
		positions = append(positions, t.column(dataloader.Field{Name: w.Name, Storage: dataloader.StoreNumber, Quantity: true}))
	}
	timePosition := t.column(dataloader.Field{Name: dataloader.LabelTimeColumn, Storage: dataloader.StoreTime, Decimals: 6, Instant: true})
	labelTime := time.UnixMicro(int64(r.Time)).Add(longestWindow(r.Labels)).UTC().Format(time.RFC3339Nano)
	for record := range records {
		row, isLabeled := make([]string, len(t.fields)), false
		row[timePosition] = labelTime
		for i, c := range columns {
			row[positions[i]] = string(c.Values[record])
		}
		for i, w := range r.Labels {
			text := ""
			if value := cmp.Or(labels[i][record], w.Otherwise); value != nil {
				text, isLabeled = strconv.FormatFloat(*value, 'g', -1, 64), true
			}
			row[positions[len(columns)+i]] = text
		}
		if isLabeled {
			t.rows = append(t.rows, row)
		} else {
			j.totals.UnlabeledRecords++
		}
	}
}

// table is a file under construction. It has the columns of all versions that served its requests.
type table struct {
	fields []dataloader.Field
	rows   [][]string // A row lacks the columns that were added after it.
}

// column returns the position of a field, and adds it if necessary. A column of conflicting types becomes text.
func (t *table) column(f dataloader.Field) int {
	i := slices.IndexFunc(t.fields, func(known dataloader.Field) bool { return known.Name == f.Name })
	if i < 0 {
		t.fields = append(t.fields, f)
		return len(t.fields) - 1
	}
	if t.fields[i] != f {
		t.fields[i] = dataloader.Field{Name: f.Name, Storage: dataloader.StoreText}
	}
	return i
}

func (t *table) encode() ([]byte, error) {
	encoder, err := dataloader.NewEncoder("labeled.parquet", t.fields, model.Markers{})
	if err != nil {
		return nil, err
	}
	for _, row := range t.rows {
		if err := encoder.Add(append(row, make([]string, len(t.fields)-len(row))...)); err != nil {
			return nil, err
		}
	}
	section, err := encoder.Section()
	if err != nil {
		return nil, err
	}
	section = slices.Clone(section)
	end, err := encoder.End()
	return append(section, end...), err
}
