package serve

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/formula"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve/measure"
	"github.com/weir-ml/weir/serve/protocol"
	"github.com/weir-ml/weir/serve/route"
)

// requestLogger writes requests and their predictions to the blob store as Parquet files, one per version and minute,
// for training or replay. It never delays a response: under overload it drops requests and logs how many.
type requestLogger struct {
	store   blob.Store
	logger  *slog.Logger
	queue   chan *logEntry
	bytes   atomic.Int64 // total size of the queued entries
	dropped atomic.Int64 // requests dropped since the last flush
}

// logEntry is a request that is waiting to be written.
type logEntry struct {
	logKey
	model   *loadedModel
	time    time.Time
	token   string // identifies the prediction during a rollout
	records model.Records
	values  []float32
	// inputs and outputs replace records and values for an imported model.
	inputs, outputs []protocol.Tensor
	bytes           int64
}

type logKey struct {
	deployment string
	version    uint64
}

const (
	// logFlushInterval is how long entries are buffered before they are written.
	logFlushInterval = time.Minute
	// maxQueuedLogBytes bounds the total size of the queued entries.
	maxQueuedLogBytes = 32 << 20
)

func newRequestLogger(store blob.Store, logger *slog.Logger) *requestLogger {
	return &requestLogger{store: store, logger: logger, queue: make(chan *logEntry, 1024)}
}

// add queues a copy of a successful request, or drops it if the queue is full.
func (l *requestLogger) add(j *job) {
	r := &j.query.Records
	entry := &logEntry{
		logKey: logKey{j.model.name, j.model.version.GetVersion()}, model: j.model.loadedModel, time: j.times.arrivedAt, token: j.request.Prediction,
		records: model.Records{Count: r.Count}, bytes: int64(len(j.request.Body) + 4*len(r.Features) + 4*len(j.result.Values)),
	}
	imported := j.model.schema == nil
	if imported {
		entry.bytes = int64(len(j.request.Body) + tensorBytes(j.query.Tensors) + tensorBytes(j.result.Tensors))
	}
	if l.bytes.Add(entry.bytes) > maxQueuedLogBytes {
		l.bytes.Add(-entry.bytes)
		l.dropped.Add(1)
		return
	}
	if imported {
		entry.inputs, entry.outputs = cloneTensors(j.query.Tensors), cloneTensors(j.result.Tensors)
	} else {
		entry.records.Features, entry.values = slices.Clone(r.Features), slices.Clone(j.result.Values)
		for _, column := range r.Columns {
			entry.records.Columns = append(entry.records.Columns, slices.Clone(column))
		}
	}
	select {
	case l.queue <- entry:
	default:
		l.bytes.Add(-entry.bytes)
		l.dropped.Add(1)
	}
}

// run writes entries until ctx is done, and then flushes the rest.
func (l *requestLogger) run(ctx context.Context) {
	tables := make(map[logKey]*logTable)
	ticks := time.Tick(logFlushInterval)
	for {
		select {
		case entry := <-l.queue:
			l.appendEntry(ctx, tables, entry)
			continue
		case <-ticks:
			l.flush(ctx, tables)
			continue
		case <-ctx.Done():
		}
		break
	}
	drainCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	for len(l.queue) > 0 {
		l.appendEntry(drainCtx, tables, <-l.queue)
	}
	l.flush(drainCtx, tables)
}

// appendEntry adds an entry to the table of its version, and writes the table if it is full.
func (l *requestLogger) appendEntry(ctx context.Context, tables map[logKey]*logTable, entry *logEntry) {
	defer l.bytes.Add(-entry.bytes)
	t := tables[entry.logKey]
	if t != nil && t.model != entry.model { // The version was reloaded.
		l.write(ctx, entry.logKey, t)
		t = nil
	}
	if t == nil {
		var err error
		if t, err = newLogTable(entry.model); err != nil {
			l.logger.Warn("cannot start the request log", "deployment", entry.deployment, "version", entry.version, "error", err)
			return
		}
		tables[entry.logKey] = t
	}
	if err := t.add(entry); err != nil {
		l.logger.Warn("cannot log a request", "deployment", entry.deployment, "version", entry.version, "error", err)
	}
	if t.encoder.IsFull() {
		l.write(ctx, entry.logKey, t)
		delete(tables, entry.logKey)
	}
}

func (l *requestLogger) flush(ctx context.Context, tables map[logKey]*logTable) {
	for key, t := range tables {
		l.write(ctx, key, t)
	}
	clear(tables)
	if n := l.dropped.Swap(0); n > 0 {
		l.logger.Warn("request log overloaded; dropping requests", "requests", n)
	}
}

func (l *requestLogger) write(ctx context.Context, key logKey, t *logTable) {
	name := path.Join(route.RequestLogDir(key.deployment), fmt.Sprintf("%s-%d-%s.parquet", t.startedAt.UTC().Format("20060102T150405Z"), key.version, strings.ToLower(rand.Text()[:8])))
	content, err := t.content()
	if err == nil {
		err = l.store.Put(ctx, name, content)
	}
	if err != nil {
		l.logger.Warn("cannot write the request log; requests were dropped", "file", name, "records", t.encoder.Records, "error", err)
	}
}

// logTable is a request log file under construction. It has the model's input columns followed by columns that describe
// the prediction.
type logTable struct {
	model     *loadedModel
	startedAt time.Time
	encoder   *dataloader.Encoder
	columns   []measure.Column
	inputs    int // number of input columns
	record    []string
}

func newLogTable(l *loadedModel) (*logTable, error) {
	signature := l.protocol.Signature()
	t := &logTable{model: l, startedAt: time.Now()}
	var fields []dataloader.Field
	if l.schema == nil {
		fields = tensorFields("", signature.Inputs)
		t.inputs = len(fields)
		fields = append(fields, tensorFields("weir_output_", signature.Outputs)...)
	} else {
		t.columns, t.inputs = measure.Columns(signature), len(signature.Inputs)
	}
	for _, column := range t.columns {
		if column.Kind == formula.Number {
			fields = append(fields, dataloader.Field{Name: column.Name, Storage: dataloader.StoreSingle, Quantity: true})
		} else {
			fields = append(fields, dataloader.Field{Name: column.Name, Storage: dataloader.StoreText})
		}
	}
	fields = slices.Insert(
		fields, t.inputs, dataloader.Field{Name: "weir_time", Storage: dataloader.StoreTime, Decimals: 6, Instant: true},
		dataloader.Field{Name: "weir_version", Storage: dataloader.StoreInteger}, dataloader.Field{Name: "weir_answer", Storage: dataloader.StoreText},
	)
	t.record = make([]string, len(fields))
	var err error
	t.encoder, err = dataloader.NewEncoder("requests.parquet", fields, model.Markers{})
	return t, err
}

// add appends the records of a request.
func (t *logTable) add(entry *logEntry) error {
	if t.model.schema == nil {
		return t.addTensors(entry)
	}
	signature := t.model.protocol.Signature()
	for i := range entry.records.Count {
		served := recordOf(&entry.records, entry.values, i)
		record := t.record[:0]
		for j := range t.columns {
			if j == t.inputs {
				record = entry.appendOrigin(record)
			}
			if j < t.inputs && signature.Inputs[j].Kind == model.KindFile {
				record = append(record, base64.StdEncoding.EncodeToString([]byte(served.Strings[j-signature.Numbers][i])))
				continue
			}
			record = append(record, t.columns[j].Value(&served, formula.Text).Text)
		}
		if err := t.encoder.Add(record); err != nil {
			return err
		}
	}
	return nil
}

// appendOrigin appends the fields weir_time, weir_version and weir_answer.
func (e *logEntry) appendOrigin(fields []string) []string {
	return append(fields, e.time.UTC().Format(time.RFC3339Nano), strconv.FormatUint(e.version, 10), e.token)
}

// recordOf returns record i of a request with its prediction.
func recordOf(records *model.Records, values []float32, i int) measure.Record {
	numbers, outputs := len(records.Features)/records.Count, len(values)/records.Count
	return measure.Record{
		Numbers: records.Features[i*numbers : (i+1)*numbers], Strings: records.Columns, Index: i, Outputs: values[i*outputs : (i+1)*outputs],
	}
}

func (t *logTable) content() ([]byte, error) {
	section, err := t.encoder.Section()
	if err != nil {
		return nil, err
	}
	section = bytes.Clone(section)
	end, err := t.encoder.End()
	return append(section, end...), err
}
