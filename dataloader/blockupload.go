package dataloader

import (
	"context"
	"sync"
)

const (
	// uploadBytes in flight sustain a gigabyte per second at 30 ms per request. All files of a cache share them.
	uploadBytes = 32 << 20
	maxUploads  = 64
)

// uploader writes the objects of one file while it is decoded. Its first failure cancels the decoder.
type uploader struct {
	cache *BlockCache
	fail  context.CancelCauseFunc
	// recent are the writes since the last call of saveLast, and last is the write of that call.
	recent *sync.WaitGroup
	last   sync.WaitGroup
}

// uploading calls decode, and waits for the writes that it has started. They must use the context that decode receives.
func (c *BlockCache) uploading(ctx context.Context, decode func(context.Context, *uploader) error) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	u := &uploader{cache: c, fail: fail, recent: new(sync.WaitGroup)}
	if err := decode(ctx, u); err != nil {
		fail(err)
	}
	u.recent.Wait()
	u.last.Wait()
	return context.Cause(ctx)
}

// buffer returns an empty slice for the content of put.
func (u *uploader) buffer() []byte {
	if content, ok := u.cache.buffers.Get().(*[]byte); ok {
		return (*content)[:0]
	}
	return nil
}

// put starts to write an object, and takes over its content. It waits while the cache has too many writes in flight. It is safe for
// concurrent use.
func (u *uploader) put(ctx context.Context, key string, content []byte) error {
	bytes := int64(min(max(cap(content), uploadBytes/maxUploads), uploadBytes))
	if err := u.cache.uploads.Acquire(ctx, bytes); err != nil {
		return context.Cause(ctx)
	}
	u.recent.Go(func() {
		defer u.cache.uploads.Release(bytes)
		if err := u.cache.put(ctx, key, content); err != nil {
			u.fail(err)
		}
		u.cache.buffers.Put(&content)
	})
	return nil
}

// save is put for a value that BlockCache.load reads.
func (u *uploader) save(ctx context.Context, key string, value any) error {
	content, err := encodeValue(value)
	if err != nil {
		return err
	}
	return u.put(ctx, key, content)
}

// saveLast is save for an object that is written only once all earlier writes have succeeded. It waits for the write of its
// previous call, and must not run concurrently with put.
func (u *uploader) saveLast(ctx context.Context, key string, value any) error {
	content, err := encodeValue(value)
	if err != nil {
		return err
	}
	u.last.Wait()
	earlier := u.recent
	u.recent = new(sync.WaitGroup)
	u.last.Go(func() {
		earlier.Wait()
		if ctx.Err() != nil {
			return
		}
		if err := u.cache.put(ctx, key, content); err != nil {
			u.fail(err)
		}
	})
	return nil
}
