package dataloader

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/dataloader/internal/block"
	"github.com/weir-ml/weir/dataloader/internal/format/csv"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// progress is the result of decoding the first blocks of a file. A decoder that was killed continues from it.
type progress struct {
	Index   fileIndex
	Summary *fileSummary
	Keys    block.KeySample
}

// progressBlocks is the number of blocks after which a decoder stores its progress. Tests lower it.
var progressBlocks = 256

func (f *decodedFile) newProgress() *progress {
	return &progress{Index: fileIndex{HasMissing: make([]bool, len(f.Numbers)), Classes: make(map[string]int32)}, Summary: newFileSummary()}
}

// encodedBlock is what remains of a block once its write has begun.
type encodedBlock struct {
	hash    [2]uint64
	bytes   int
	labels  []string
	classes []int32 // parallel to labels; see presumeClasses
	outline []byte
}

// blockEncoder holds the state of a thread that encodes blocks.
type blockEncoder struct {
	*block.Encoder
	outliner
}

// encode removes the records of an encoder, and returns their block. The caller sets the hash.
func (d *decoder) encode(e *blockEncoder, buffer []byte) (content []byte, b encodedBlock, err error) {
	content, b.labels = e.Encode(buffer)
	b.bytes, b.classes = len(content), make([]int32, len(b.labels))
	if d.shape.HasOutlines() {
		b.classes = d.presumeClasses(b.labels)
		b.outline, err = e.outline(content, &d.shape, b.classes)
	}
	return content, b, err
}

// addBlocks adds the next blocks to an index, and starts to write their outlines. The index has a multiple of outlineBlocks.
func (f *decodedFile) addBlocks(ctx context.Context, u *uploader, index *fileIndex, blocks []encodedBlock) error {
	for group := range slices.Chunk(blocks, outlineBlocks) {
		first, outlines := len(index.Blocks), make([][]byte, len(group))
		for i, b := range group {
			index.add(b)
			outlines[i] = b.outline
		}
		if !f.shape.HasOutlines() {
			continue
		}
		if err := u.save(ctx, f.outlineKey(first, index.Blocks), outlines); err != nil {
			return err
		}
	}
	return nil
}

func (index *fileIndex) add(b encodedBlock) {
	index.Blocks = append(index.Blocks, b.hash)
	index.BlockBytes, index.OutlineBytes = max(index.BlockBytes, b.bytes), max(index.OutlineBytes, len(b.outline))
	for i, label := range b.labels {
		if class, exists := index.Classes[label]; !exists {
			index.Labels, index.Classes[label] = append(index.Labels, label), b.classes[i]
		} else if class != b.classes[i] {
			index.Classes[label] = ambiguousClass
		}
	}
}

// addFindings adds what a thread has learned about all its records so far.
func (p *progress) addFindings(e *block.Encoder, s *fileSummary) {
	for i, hasMissing := range e.HasMissing {
		p.Index.HasMissing[i] = p.Index.HasMissing[i] || hasMissing
	}
	p.Summary.merge(s)
	p.Keys.Merge(&e.Keys)
	clear(e.Keys.Uses) // Unlike the other findings, uses must not be added twice.
}

// decode stores the blocks of the file, and then its index, which it returns. If the file cannot be read or the store fails,
// the index is Irregular; a reader then parses the file, and reports any error in it.
func (f *decodedFile) decode(ctx context.Context, open Opener, mayResume bool) (*fileIndex, error) {
	p, err := f.store(ctx, open, f.linesDecoder(mayResume))
	if errors.Is(err, errOtherProgress) {
		p, err = f.store(ctx, open, f.linesDecoder(false))
	}
	if errors.Is(err, csv.ErrIrregular) {
		p, err = f.store(ctx, open, f.decodeRecords)
	}
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case err == nil:
		return new(p.Index), nil // A copy does not keep the rest of p in memory.
	}
	return &fileIndex{Irregular: err.Error()}, nil
}

// fileDecoder starts to write the blocks of a file, and verifies its digest.
type fileDecoder func(context.Context, Opener, *uploader) (*progress, error)

// store makes one attempt to write all objects of the file.
func (f *decodedFile) store(ctx context.Context, open Opener, decode fileDecoder) (p *progress, err error) {
	err = f.cache.uploading(ctx, func(ctx context.Context, u *uploader) (err error) {
		if p, err = decode(ctx, open, u); err != nil {
			return err
		}
		p.Index.Traits = p.Summary.Traits
		if err := cmp.Or(u.save(ctx, f.dir+summaryObject, p.Summary), u.save(ctx, f.dir+keysObject, &p.Keys)); err != nil {
			return err
		}
		if sample := f.file.sample; sample != nil && sample.isVerified.Load() {
			if err := u.save(ctx, sample.key, sample.value); err != nil {
				return err
			}
		}
		return u.saveLast(ctx, f.dir+indexObject, &p.Index)
	})
	return p, err
}

func hashOf(parts ...string) (hash [2]uint64) {
	for i := range hash {
		digest := xxhash.NewWithSeed(uint64(i))
		for _, part := range parts {
			_, _ = digest.WriteString(part) // It never fails.
		}
		hash[i] = digest.Sum64()
	}
	return hash
}

// countingOpener returns an Opener that adds the bytes of sequential reads to the cache's progress.
func (c *BlockCache) countingOpener(open Opener) Opener {
	return func(ctx context.Context, path string) (Input, error) {
		in, err := open(ctx, path)
		if err != nil {
			return nil, err
		}
		return countedInput{in, &c.decoded}, nil
	}
}

type countedInput struct {
	Input
	bytes *atomic.Int64
}

func (c countedInput) Read(p []byte) (int, error) {
	n, err := c.Input.Read(p)
	c.bytes.Add(int64(n))
	return n, err
}

// decodeRecords decodes a file of any format in one thread.
func (f *decodedFile) decodeRecords(ctx context.Context, open Opener, u *uploader) (*progress, error) {
	if err := f.cache.threads.acquire(ctx); err != nil {
		return nil, err
	}
	defer f.cache.threads.release()
	p, encoder := f.newProgress(), &blockEncoder{Encoder: block.NewEncoder(&f.shape)}
	var group []encodedBlock // not yet in the index
	flush := func() error {
		p.Index.Records += encoder.Len()
		content, b, err := f.encode(encoder, u.buffer())
		if err != nil {
			return err
		}
		b.hash = hashOf(string(content))
		err = u.put(ctx, f.blockKey(len(p.Index.Blocks)+len(group), b.hash), content)
		group = append(group, b)
		if err == nil && len(group) == outlineBlocks {
			err, group = f.addBlocks(ctx, u, &p.Index, group), nil
		}
		return err
	}
	var layout *tabular.Layout
	bind := func(l *tabular.Layout) error {
		layout = l
		if f.SkipsInvalid {
			l.Bad = p.Index.Invalid.collect(f.file.Path)
		}
		return f.bind(l, encoder.Encoder, p.Summary)
	}
	read, err := scan(ctx, f.cache.countingOpener(open), f.file, f.rules, bind, func(b *tabular.Block) error {
		for first, end := 0, 0; first < b.Rows; first = end {
			end = min(b.Rows, first+f.BlockRecords-encoder.Len())
			encoder.Add(b, first, end)
			if encoder.Len() < f.BlockRecords {
				continue
			}
			if err := flush(); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil && encoder.Len() > 0 {
		err = flush()
	}
	if err == nil {
		err = f.addBlocks(ctx, u, &p.Index, group)
	}
	if layout != nil {
		p.Index.Joined = layout.Joined
	}
	if layout != nil && layout.Bad != nil {
		p.Index.Invalid.Indexes = layout.Bad.Indexes
	}
	if layout != nil && layout.Transcoder != nil {
		p.Index.ForeignLine = layout.Transcoder.FirstLine
	}
	p.Index.Bytes, p.Index.HasMissing, p.Index.IsEmpty = read.Bytes, encoder.HasMissing, layout == nil
	p.Keys = encoder.Keys
	return p, err
}

// minSharedBytes is the size below which a file has too few blocks to occupy several threads.
const minSharedBytes = 4 << 20

// errOtherProgress reports stored progress that belongs to other text, because the file changed while it was decoded.
var errOtherProgress = errors.New("the stored progress is not that of the file")

func (f *decodedFile) mayDecodeLines() bool {
	format, _ := f.file.format() // The file's reader reports the error.
	return format == formatCSV && f.Weight == "" && f.Group == ""
}

func (f *decodedFile) linesDecoder(mayResume bool) fileDecoder {
	return func(ctx context.Context, open Opener, u *uploader) (*progress, error) {
		return f.decodeLines(ctx, open, u, mayResume)
	}
}

// decodeLines decodes a CSV file with one valid record per line on all threads. It returns csv.ErrIrregular for any other.
func (f *decodedFile) decodeLines(ctx context.Context, open Opener, u *uploader, mayResume bool) (*progress, error) {
	if !f.mayDecodeLines() {
		return nil, csv.ErrIrregular
	}
	earlier := f.newProgress()
	if mayResume { // The lookup overlaps with the decoding of other files.
		exists, err := f.cache.load(ctx, f.dir+progressObject, earlier)
		if err != nil {
			return nil, err
		}
		mayResume = exists && len(earlier.Index.HasMissing) == len(f.Numbers)
	}
	if f.file.Bytes > minSharedBytes {
		if err := f.cache.sharedFiles.acquire(ctx); err != nil {
			return nil, err
		}
		defer f.cache.sharedFiles.release()
	}
	in, err := openInput(ctx, f.cache.countingOpener(open), f.file, f.rules)
	if err != nil {
		return nil, err
	}
	defer in.close()
	r, _ := in.newReader() // decodeRecords meets the same error.
	d := &lineDecoder{decodedFile: f, uploader: u, progress: f.newProgress(), idle: make(chan *lineParser, maxFileThreads)}
	d.reader = csvReaderOf(r)
	if d.reader == nil {
		return nil, csv.ErrIrregular
	}
	d.header = d.reader.ChunkContext()
	chunks, err := d.reader.Chunks()
	if err == nil && mayResume {
		err = d.resume(earlier, chunks)
	}
	for err == nil {
		if err = d.decodeSome(ctx, chunks); err == nil {
			err = u.saveLast(ctx, f.dir+progressObject, d.progress)
		}
	}
	if !errors.Is(err, io.EOF) {
		return nil, err
	}
	read, err := in.verify(f.file)
	d.Index.Bytes = read.Bytes
	return d.progress, err
}

// csvReaderOf returns the reader of CSV text behind r, or nil.
func csvReaderOf(r tabular.Reader) (reader *csv.Reader) {
	if blocks, ok := r.(*tabular.BlockReader); ok {
		reader, _ = blocks.RecordReader.(*csv.Reader)
	}
	return reader
}

// lineDecoder decodes one CSV file. One goroutine divides it into chunks, and others parse and store them.
type lineDecoder struct {
	*decodedFile
	*progress
	uploader *uploader
	reader   *csv.Reader
	header   string // what the meaning of a chunk depends on
	all      []*lineParser
	idle     chan *lineParser
}

// lineParser holds the state of a goroutine that parses chunks.
type lineParser struct {
	reader  *csv.Reader
	blocks  tabular.BlockReader
	columns *tabular.ColumnBatch // nil if a category is a list; the reader then decodes each record
	encoder *blockEncoder
	summary *fileSummary
	records tabular.Block
}

// resume skips the chunks that an earlier decoder has stored.
func (d *lineDecoder) resume(earlier *progress, chunks *csv.Chunks) error {
	for _, hash := range earlier.Index.Blocks {
		chunk, _, err := chunks.Next(d.BlockRecords)
		if errors.Is(err, io.EOF) || (err == nil && hashOf(d.header, chunk.String()) != hash) {
			return errOtherProgress
		} else if err != nil {
			return err
		}
		chunks.Recycle(chunk)
	}
	d.progress = earlier
	return nil
}

// decodeSome decodes the next progressBlocks chunks, and adds them to the progress. At the end, it returns io.EOF.
func (d *lineDecoder) decodeSome(ctx context.Context, chunks *csv.Chunks) (err error) {
	parsing, parsingCtx := errgroup.WithContext(ctx)
	blocks := make([]encodedBlock, progressBlocks)
	first, count := len(d.Index.Blocks), 0
	for ; count < progressBlocks; count++ {
		var chunk csv.Chunk
		var lines int
		var parser *lineParser
		if chunk, lines, err = chunks.Next(d.BlockRecords); err == nil {
			parser, err = d.takeParser(parsingCtx)
		}
		if err != nil {
			break
		}
		d.Index.Records += lines
		i := count
		parsing.Go(func() error {
			defer d.cache.threads.release()
			hash := hashOf(d.header, chunk.String())
			if err := parser.parse(chunk.String(), lines); err != nil {
				return err // The parser holds a part of the chunk, so it is not used again.
			}
			content, b, err := d.encode(parser.encoder, d.uploader.buffer())
			if err != nil {
				return err
			}
			if parser.columns != nil { // Any other parser compares the next fields with those of its last record.
				chunks.Recycle(chunk)
			}
			d.idle <- parser
			b.hash = hash
			blocks[i] = b
			return d.uploader.put(ctx, d.blockKey(first+i, hash), content)
		})
	}
	if parseErr := parsing.Wait(); parseErr != nil {
		return parseErr
	}
	if err := d.addBlocks(ctx, d.uploader, &d.Index, blocks[:count]); err != nil {
		return err
	}
	for _, parser := range d.all {
		d.addFindings(parser.encoder.Encoder, parser.summary)
	}
	return err
}

// takeParser waits for a thread, and returns a parser for it.
func (d *lineDecoder) takeParser(ctx context.Context) (*lineParser, error) {
	if len(d.all) == maxFileThreads {
		select {
		case parser := <-d.idle:
			return parser, d.cache.threads.acquire(ctx)
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	if err := d.cache.threads.acquire(ctx); err != nil {
		return nil, err
	}
	select {
	case parser := <-d.idle:
		return parser, nil
	default:
	}
	parser := &lineParser{reader: d.reader.Fork(), encoder: &blockEncoder{Encoder: block.NewEncoder(&d.shape)}, summary: newFileSummary()}
	parser.blocks.RecordReader = parser.reader
	if err := d.bind(parser.reader.Columns(), parser.encoder.Encoder, parser.summary); err != nil {
		d.cache.threads.release()
		return nil, err
	}
	if l := parser.reader.Columns(); !l.Categories.HasLists() {
		parser.columns = l.DeferCategories()
	}
	d.all = append(d.all, parser)
	return parser, nil
}

// parse adds a chunk to the encoder. A record that it cannot parse may continue in the next chunk.
func (p *lineParser) parse(chunk string, lines int) (err error) {
	p.blocks.Continue()
	for err = p.reader.Load(chunk); err == nil; {
		if err = p.blocks.ReadBlock(&p.records); err == nil {
			p.encoder.Add(&p.records, 0, p.records.Rows)
		}
	}
	if !errors.Is(err, io.EOF) || p.encoder.Len() != lines {
		return csv.ErrIrregular
	}
	if p.columns != nil {
		if p.columns.Decode() != nil {
			return csv.ErrIrregular
		}
		p.encoder.AddColumns(p.columns)
	}
	return nil
}
