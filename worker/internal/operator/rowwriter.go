package operator

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/rowfile/rowdisk"
)

const (
	// layerMemoryBytes is the memory that a thread needs for the files of a stack, besides that for sorting.
	layerMemoryBytes = 48 << 20
	// partFiles is the number of row files in a part of a pass.
	partFiles = 16
)

// errOtherRows means that the files of an attempt do not have the rows of the model.
var errOtherRows = errors.New("the sorted embedding rows are not those of the model")

// lostBaseError reports a missing or damaged file of an earlier version.
type lostBaseError string

func (e lostBaseError) Error() string { return string(e) }

// fileResult is the result of a pass for one row file.
type fileResult struct {
	Entry rowfile.Entry
	// Levels is the number of levels of the base below Changes, or 0 if the file is stored whole.
	Levels  int
	Changes rowfile.Stored
	// Held is nil if the file is in the directory.
	Held *heldFile
	// Wanted is a staged file with the rows that pass tablePlan.Wanted.
	Wanted rowfile.Stored

	// Lost and HasOtherRows replace all of the above. They end the pass in every worker, which then tries another way.
	Lost         lostBaseError
	HasOtherRows bool
}

func (r fileResult) err() error {
	switch {
	case r.Lost != "":
		return r.Lost
	case r.HasOtherRows:
		return errOtherRows
	}
	return nil
}

// writtenTable is a table that is not yet verified.
type writtenTable struct {
	table  *rowfile.Table
	held   []heldFile
	wanted []rowfile.Stored // by file
}

// rowWriter writes one table, either whole or as a layer. Its first file decides which, because keys are hashes and any file
// stands for all. It is used once, and its caller verifies the result.
type rowWriter struct {
	tablePlan
	rows     *rowdisk.Copy
	table    *rowfile.Table
	numFiles int
	stack    rowfile.Stack
	earlier  *reader.StackReader
	upload   *rowUpload

	decision sync.Once
	decided  chan struct{} // closed once levels is set
	levels   int
}

// rowSource streams at least the rows of a span.
type rowSource = func(context.Context, rowfile.Span) rowdisk.Source

// fileWriter stores file i, given its sorted rows from a rowSource.
type fileWriter = func(ctx context.Context, i int, sorted []byte) (fileResult, error)

func newRowWriter(upload *rowUpload, index int, rows *rowdisk.Copy, plan tablePlan) *rowWriter {
	n, stack := rowfile.NumFiles(rows.Rows, rows.Dimension), plan.Base.stack()
	w := &rowWriter{
		tablePlan: plan, rows: rows, table: &rowfile.Table{Index: index, Dimension: rows.Dimension}, numFiles: n,
		stack: stack, earlier: reader.NewStackReader(upload.store, stack, n), upload: upload, decided: make(chan struct{}),
	}
	if len(stack) == 0 || plan.Base.IsRepair {
		w.decide(len(stack))
	}
	return w
}

// writeAll sorts all rows of the table.
func (w *rowWriter) writeAll(ctx context.Context) (*writtenTable, error) {
	return w.run(ctx, w.rows.Unverified, func(ctx context.Context, i int, content []byte) (fileResult, error) {
		if i > 0 {
			if err := w.awaitDecision(ctx); err != nil {
				return fileResult{}, err
			}
			if w.levels == 0 {
				return w.write(ctx, i, content, nil)
			}
		}
		earlier, err := w.earlier.Read(ctx, i)
		if err != nil {
			return withoutBase(err)
		}
		return w.write(ctx, i, content, earlier)
	})
}

// writeChanged is writeAll if the table is that of the base with the changed rows.
func (w *rowWriter) writeChanged(ctx context.Context, changed rowSource) (*writtenTable, error) {
	return w.run(ctx, changed, func(ctx context.Context, i int, sorted []byte) (fileResult, error) {
		f, err := rowfile.Parse(sorted)
		if err != nil {
			return fileResult{}, err
		}
		earlier, err := w.earlier.Read(ctx, i)
		if err != nil {
			return withoutBase(err)
		}
		content, err := rowfile.Merge(append(earlier, rowfile.Overlay(f)), w.part(i))
		if err != nil {
			return fileResult{}, err
		}
		result, err := w.write(ctx, i, content, earlier)
		// The size of a file is about binomial. If it is far above its mean, rows have expired, and the rest is not worth trying.
		mean := w.rows.Rows / int64(w.numFiles)
		result.HasOtherRows = result.Entry.Rows > mean+8*int64(math.Sqrt(float64(mean)))
		return result, err
	})
}

// withoutBase returns the outcome of a file whose base could not be read.
func withoutBase(err error) (fileResult, error) {
	if reader.IsLostRowFile(err) {
		return fileResult{Lost: lostBaseError(err.Error())}, nil
	}
	return fileResult{}, err
}

// run writes the files in a pass that has one range of them for each worker (RW2).
func (w *rowWriter) run(ctx context.Context, source rowSource, write fileWriter) (*writtenTable, error) {
	w.upload.workers.addPass()
	p := pass[fileResult]{segments: min(w.upload.workers.size(), w.numFiles), partBatches: partFiles}
	p.compute = func(ctx context.Context, segment int, isWanted func(int) bool, emit func(fileResult) error) (int, error) {
		first, end := segment*w.numFiles/p.segments, (segment+1)*w.numFiles/p.segments
		var files []int
		for i := first; i < end; i++ {
			if isWanted(i - first) {
				files = append(files, i)
			}
		}
		return end - first, CheckpointError(w.writeFiles(ctx, files, source, write, emit))
	}
	written := &writtenTable{table: w.table}
	var changes []rowfile.Stored
	p.consume = func(_ batchPosition, result fileResult) error {
		if err := result.err(); err != nil {
			return err
		}
		w.decide(result.Levels) // Another process may have written the first file.
		w.table.Files, changes = append(w.table.Files, result.Entry), append(changes, result.Changes)
		written.wanted = append(written.wanted, result.Wanted)
		if result.Held != nil {
			written.held = append(written.held, *result.Held)
		}
		return nil
	}
	if err := p.run(ctx, w.upload.workers); err != nil {
		return nil, err
	}
	w.table.Difference = w.stack[:w.levels].Difference(changes)
	return written, nil
}

// writeFiles writes some files concurrently, and emits their results in order. files must be ascending.
func (w *rowWriter) writeFiles(ctx context.Context, files []int, source rowSource, write fileWriter, emit func(fileResult) error) error {
	if len(files) == 0 {
		return nil
	}
	results := make([]chan fileResult, len(files))
	for i := range results {
		results[i] = make(chan fileResult, 1)
	}
	var emitBytes int64
	if len(w.stack) > 0 {
		emitBytes = layerMemoryBytes
	}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		span := rowfile.Span{First: files[0], End: files[len(files)-1] + 1, Count: w.numFiles}
		return w.rows.Sort(ctx, source(ctx, span), span, emitBytes, func(ctx context.Context, i int, sorted []byte) error {
			position, isWanted := slices.BinarySearch(files, i)
			if !isWanted {
				return nil
			}
			result, err := write(ctx, i, sorted)
			if err == nil {
				results[position] <- result
			}
			return err
		})
	})
	errEnded := errors.New("a result has ended the pass")
	group.Go(func() error {
		var result fileResult
		for _, next := range results {
			if result.err() == nil { // Otherwise it stands for the remaining files, so that its part is stored at once.
				select {
				case result = <-next:
				case <-ctx.Done():
					return context.Cause(ctx)
				}
			}
			if err := emit(result); err != nil {
				return err
			}
		}
		if result.err() != nil {
			return errEnded // It stops the sort.
		}
		return nil
	})
	if err := group.Wait(); !errors.Is(err, errEnded) {
		return err
	}
	return nil
}

func (w *rowWriter) part(i int) rowfile.Part { return rowfile.Part{Index: i, Count: w.numFiles} }

// decide sets the levels of the base below the layer. Only the first call has an effect.
func (w *rowWriter) decide(levels int) {
	w.decision.Do(func() {
		w.levels = levels
		close(w.decided)
	})
}

func (w *rowWriter) awaitDecision(ctx context.Context) error {
	select {
	case <-w.decided:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// write stores file i, given the files of the base that have its keys.
func (w *rowWriter) write(ctx context.Context, i int, content []byte, earlier []*rowfile.Changes) (result fileResult, err error) {
	changes, err := w.diff(ctx, i, content, earlier)
	if err != nil {
		return result, err
	}
	if result.Entry, err = rowfile.Describe(content); err != nil {
		return result, err
	}
	wanted, err := w.Wanted.ApplyToFile(content, w.rows.Dimension)
	if err != nil {
		return result, err
	}
	result.Levels, result.Wanted = w.levels, rowfile.StoredOf(wanted)
	if err := w.upload.stage(ctx, result.Wanted, wanted); err != nil {
		return result, err
	}
	if w.levels == 0 {
		file := heldFile{w.table.Name(i), rowfile.Stored{Bytes: result.Entry.Bytes, SHA256: result.Entry.SHA256}}
		result.Held, err = w.upload.put(ctx, file, content)
		return result, err
	}
	result.Changes = rowfile.StoredOf(changes)
	result.Held, err = w.upload.put(ctx, heldFile{result.Changes.Name(), result.Changes}, changes)
	return result, err
}

// diff returns the changes of file i once w.levels is decided. They are meaningless if that is 0.
func (w *rowWriter) diff(ctx context.Context, i int, content []byte, earlier []*rowfile.Changes) (changes []byte, err error) {
	f, err := rowfile.Parse(content)
	if err != nil {
		return nil, err
	}
	diffedLevels := 0
	diffOn := func(levels int) (estimate int64) {
		if levels != diffedLevels && levels > 0 && err == nil {
			changes, err = rowfile.Diff(f, rowfile.Lowest(earlier, levels), w.part(i))
			diffedLevels = levels
		}
		return int64(len(changes) * w.numFiles)
	}
	if i == 0 && len(w.stack) > 0 && !w.Base.IsRepair {
		w.decide(w.stack.LevelsToKeep(w.Base.MaxLayers, int64(len(content)*w.numFiles), diffOn))
	}
	if err := w.awaitDecision(ctx); err != nil {
		return nil, err
	}
	diffOn(w.levels)
	return changes, err
}
