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
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/text/formula"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve/measure"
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
	model     *loadedModel
	time      time.Time
	token     string // identifies the prediction during a rollout
	id        string
	requestID string
	records   model.Records
	values    []float32
	// inputs and outputs replace records for an imported model.
	inputs, outputs []protocol.Tensor
	// request is set if columns are kept.
	request *protocol.Request
	origins protocol.Origins
	bytes   int64
}

type logKey struct {
	deployment string
	version    uint64
	keep       string // see protocol.Request.KeepColumns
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

// newLogEntry describes a successful request. fill adds its content.
func newLogEntry(j *job) *logEntry {
	r, values := &j.observed.records, j.observed.values
	return &logEntry{
		logKey: logKey{j.model.name, j.model.version.GetVersion(), j.request.KeepColumns}, model: j.model.loadedModel,
		time: j.times.arrivedAt, token: j.request.Prediction, id: j.query.ID(), requestID: j.request.RequestID,
		records: model.Records{Count: j.query.Records.Count},
		bytes:   int64(len(j.request.Body) + 4*len(r.Features) + 4*len(values) + tensorBytes(j.query.Tensors) + tensorBytes(j.result.Tensors)),
	}
}

// fill copies the records out of the job's buffers, which are reused.
func (entry *logEntry) fill(j *job) {
	r, values := &j.observed.records, j.observed.values
	entry.values = slices.Clone(values)
	if j.model.isImported() {
		entry.inputs, entry.outputs = cloneTensors(j.query.Tensors), cloneTensors(j.result.Tensors)
	} else {
		entry.records.Features = slices.Clone(r.Features)
		for _, column := range r.Columns {
			entry.records.Columns = append(entry.records.Columns, slices.Clone(column))
		}
	}
	if entry.keep != "" { // The columns are decoded later, so that the response does not wait for them.
		request := *j.request
		request.Body = bytes.Clone(request.Body)
		entry.request, entry.origins = &request, j.query.Origins()
	}
}

// add queues a copy of a successful request, or drops it if the queue is full.
func (l *requestLogger) add(j *job) {
	entry := newLogEntry(j)
	if l.bytes.Add(entry.bytes) > maxQueuedLogBytes {
		l.bytes.Add(-entry.bytes)
		l.dropped.Add(1)
		return
	}
	entry.fill(j)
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
		if t, err = newLogTable(entry.model, entry.keep); err != nil {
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
	base := fmt.Sprintf("%s-%d-%s.parquet", t.startedAt.UTC().Format("20060102T150405Z"), key.version, strings.ToLower(rand.Text()[:8]))
	name := path.Join(route.RequestLogDir(key.deployment), base)
	content, err := t.content()
	if err == nil {
		err = l.store.Put(ctx, name, content)
	}
	if err != nil {
		l.logger.Warn("cannot write the request log; requests were dropped", "file", name, "records", t.encoder.Records, "error", err)
	}
}

// logTable is a request log file under construction. It has the model's input columns, then columns that describe the
// prediction, then those that identify the record.
type logTable struct {
	model     *loadedModel
	startedAt time.Time
	encoder   *dataloader.Encoder
	fields    []dataloader.Field
	// inputs is empty for an imported model, whose tensors are logged instead. predictions is empty if the model has no
	// named columns.
	inputs, predictions []measure.Column
	kept                []string
	record              []string
	hasRequestID        bool // The last column is requestIDColumn.
}

const requestIDColumn = "weir_request_id"

// newLogTable returns an empty table. keep is as in protocol.Request.KeepColumns.
func newLogTable(l *loadedModel, keep string) (t *logTable, err error) {
	t = newLogLayout(l, keep)
	// Files of labeled data share this layout but omit the request ID column, because a running stream must find the same
	// columns in every file.
	t.hasRequestID = !slices.ContainsFunc(t.fields, func(f dataloader.Field) bool { return f.Name == requestIDColumn })
	if t.hasRequestID {
		t.fields = append(t.fields, dataloader.Field{Name: requestIDColumn, Storage: dataloader.StoreText})
	}
	t.encoder, err = dataloader.NewEncoder("requests.parquet", t.fields, model.Markers{})
	return t, err
}

// newLogLayout returns a table without an encoder.
func newLogLayout(l *loadedModel, keep string) *logTable {
	signature := l.protocol.Signature()
	t := &logTable{model: l, startedAt: time.Now()}
	if l.schema != nil {
		columns := measure.Columns(l.columns())
		t.inputs = columns[:len(signature.Inputs)]
		t.predictions = columns[len(signature.Inputs):]
	}
	inputs, outputs := columnFields(t.inputs), columnFields(t.predictions)
	if l.isImported() {
		t.inputs, inputs = nil, tensorFields("", signature.Inputs)
		outputs = append(tensorFields("weir_output_", signature.Outputs), outputs...)
	}
	fields := slices.Concat(inputs, []dataloader.Field{
		{Name: "weir_time", Storage: dataloader.StoreTime, Decimals: 6, Instant: true},
		{Name: "weir_version", Storage: dataloader.StoreInteger},
		{Name: "weir_answer", Storage: dataloader.StoreText},
	}, outputs, []dataloader.Field{{Name: "weir_id", Storage: dataloader.StoreText}, {Name: "weir_record", Storage: dataloader.StoreInteger}})
	for name := range strings.SplitSeq(keep, "\n") {
		if name != "" && !slices.ContainsFunc(fields, func(f dataloader.Field) bool { return f.Name == name }) {
			t.kept = append(t.kept, name)
			fields = append(fields, dataloader.Field{Name: name, Storage: dataloader.StoreText})
		}
	}
	t.fields, t.record = fields, make([]string, len(fields)+1)
	return t
}

func columnFields(columns []measure.Column) (fields []dataloader.Field) {
	for _, column := range columns {
		if column.Kind == formula.Number {
			fields = append(fields, dataloader.Field{Name: column.Name, Storage: dataloader.StoreSingle, Quantity: true})
		} else {
			fields = append(fields, dataloader.Field{Name: column.Name, Storage: dataloader.StoreText})
		}
	}
	return fields
}

// add appends the records of a request.
func (t *logTable) add(entry *logEntry) error { return t.rows(entry, t.encoder.Add) }

// rows calls visit with the fields of each record of a request. The slice is reused.
func (t *logTable) rows(entry *logEntry, visit func(record []string) error) error {
	inputs, outputs, err := t.tensorAppenders(entry)
	if err != nil {
		return err
	}
	kept := make([][]string, len(t.kept))
	for i, name := range t.kept {
		kept[i] = protocol.Spread(t.model.protocol.Column(entry.request, name, maxQueuedLogBytes), entry.origins, entry.records.Count)
	}
	signature := t.model.protocol.Signature()
	for i := range entry.records.Count {
		served := recordOf(&entry.records, entry.values, i)
		record := inputs(t.record[:0], i)
		for j := range t.inputs {
			text := t.inputs[j].Value(&served, formula.Text).Text
			if signature.Inputs[j].Kind == model.KindFile {
				text = base64.StdEncoding.EncodeToString([]byte(text))
			}
			record = append(record, text)
		}
		record = outputs(append(record, entry.time.UTC().Format(time.RFC3339Nano), strconv.FormatUint(entry.version, 10), entry.token), i)
		for j := range t.predictions {
			record = append(record, "")
			if len(entry.values) > 0 {
				record[len(record)-1] = t.predictions[j].Value(&served, formula.Text).Text
			}
		}
		record = append(record, entry.id, strconv.Itoa(i))
		for _, column := range kept {
			record = append(record, column[i])
		}
		if t.hasRequestID {
			record = append(record, entry.requestID)
		}
		if err := visit(record); err != nil {
			return err
		}
	}
	return nil
}

// recordOf returns record i of a request with its prediction.
func recordOf(records *model.Records, values []float32, i int) measure.Record {
	numbers := len(records.Features) / records.Count
	outputs := len(values) / records.Count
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
