package bucket

import (
	"context"
	"sync"

	"github.com/weir-ml/weir/internal/wait"
)

const (
	// pageBytes is the unit in which Downloads fetches and keeps an object. An object of up to one page costs one request.
	pageBytes = 1 << 20
	// readAhead is the number of objects that are opened before they are needed.
	readAhead = 8
)

// Downloads keeps what has been read from objects in a temporary file, so that a step that makes several passes over its
// input downloads it once. It does not notice later changes of an object, and all callers must use the same policy. If the
// disk is full, it reads the bucket again. The zero value is ready for use, and safe for concurrent use.
type Downloads struct {
	spool spool

	mu      sync.Mutex // guards the fields below
	objects map[string]*download
	// expected has the URLs in the order in which they will be opened, and positions the index of each.
	expected  []string
	positions map[string]int
}

// download is the part of one object that is in the spool.
type download struct {
	spool *spool
	mu    wait.Mutex      // guards the fields below, and is held during requests
	first *Object         // nil until the object has been opened
	pages map[int64]int64 // the spool's offset of each page
}

// Expect announces the order in which objects will be opened. Opening one of them then opens the next ones concurrently.
func (d *Downloads) Expect(urls []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.expected, d.positions = urls, make(map[string]int, len(urls))
	for i, url := range urls {
		d.positions[url] = i
	}
}

// Open is like Policy.OpenObject.
func (d *Downloads) Open(ctx context.Context, p *Policy, url string) (*Object, error) {
	d.mu.Lock()
	wanted, _ := d.of(url)
	if i, isExpected := d.positions[url]; isExpected {
		for _, next := range d.expected[i+1 : min(i+1+readAhead, len(d.expected))] {
			if ahead, isNew := d.of(next); isNew {
				go func() { _, _ = ahead.open(ctx, p, next) }() // After an error, the object's reader tries again.
			}
		}
	}
	d.mu.Unlock()
	return wanted.open(ctx, p, url)
}

// of returns the download of a URL. The caller holds mu.
func (d *Downloads) of(url string) (_ *download, isNew bool) {
	if d.objects == nil {
		d.objects = make(map[string]*download)
	}
	isNew = d.objects[url] == nil
	if isNew {
		d.objects[url] = &download{spool: &d.spool, mu: make(wait.Mutex, 1), pages: make(map[int64]int64)}
	}
	return d.objects[url], isNew
}

func (d *download) open(ctx context.Context, p *Policy, url string) (*Object, error) {
	unlock, err := d.mu.Lock(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if d.first == nil {
		o, head, err := p.open(ctx, url, d.spool.hasRoom(pageBytes))
		if err != nil {
			return nil, err
		}
		d.first = o
		d.keep(0, head)
	}
	o := *d.first
	o.ctx, o.download = ctx, d
	return &o, nil
}

// keep adds consecutive pages to the spool, if it can.
func (d *download) keep(page int64, content []byte) {
	if len(content) == 0 {
		return
	}
	if at, ok := d.spool.append(content); ok {
		for offset := int64(0); offset < int64(len(content)); offset += pageBytes {
			d.pages[page+offset/pageBytes] = at + offset
		}
	}
}

// read fills p with the bytes at offset. Each run of missing pages costs one request.
func (d *download) read(ctx context.Context, p []byte, offset int64) error {
	unlock, err := d.mu.Lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	for end := offset + int64(len(p)); offset < end && err == nil; {
		page := offset / pageBytes
		start, stop := page*pageBytes, (page+1)*pageBytes
		at, isKept := d.pages[page]
		for ; !isKept && stop < end; stop += pageBytes {
			if _, isNextKept := d.pages[stop/pageBytes]; isNextKept {
				break
			}
		}
		part := p[:min(stop, end)-offset]
		stop = min(stop, d.first.size)
		switch {
		case isKept:
			err = d.spool.read(part, at+offset-start)
		case d.spool.hasRoom(stop - start):
			pages := make([]byte, stop-start)
			if err = d.first.fetch(ctx, pages, start); err == nil {
				copy(part, pages[offset-start:])
				d.keep(page, pages)
			}
		default:
			err = d.first.fetch(ctx, part, offset)
		}
		p, offset = p[len(part):], offset+int64(len(part))
	}
	return err
}
