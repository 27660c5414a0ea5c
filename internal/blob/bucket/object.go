package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"

	weirblob "github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/host/checksum"
)

// Object reads an object in any bucket by range requests, as large datasets require. The object need not belong to
// Weir, so its key is unrestricted. Errors are of type *fs.PathError. An Object is not safe for concurrent use.
type Object struct {
	name        string
	objects     *blob.Bucket // nil if remote is set
	remote      Remote
	download    *download // keeps what is read; may be nil
	key         string
	size        int64
	modified    time.Time
	version     string       // see versionOf; empty if unknown
	checksum    checksum.Sum // only for an object of the blob store
	usesTeamKey bool         // whether the object is read with Policy.Credentials
	// ctx cancels reads. It is a field because io.Reader and io.ReaderAt take no context.
	ctx    context.Context
	offset int64  // position of the next Read
	block  []byte // unread buffered data, starting at offset
	buffer []byte // backing array of block
}

// blockBytes is how much Read fetches per request: enough to amortize the time to first byte.
const blockBytes = 8 << 20

// OpenObject opens a URL such as "s3://bucket/dir/file", with the same parameters as Open. It enforces the policy,
// unless p is nil.
func (p *Policy) OpenObject(ctx context.Context, rawURL string) (*Object, error) {
	o, _, err := p.open(ctx, rawURL, false)
	return o, err
}

// open implements OpenObject. With wantsHead it may also return the first page, which costs no further request.
func (p *Policy) open(ctx context.Context, rawURL string, wantsHead bool) (o *Object, head []byte, err error) {
	if p.isRemote() {
		size, modified, err := p.Remote.StatObject(ctx, rawURL)
		if err != nil {
			return nil, nil, err
		}
		o = &Object{name: rawURL, remote: p.Remote, size: size, modified: modified, ctx: ctx}
		if wantsHead && size > 0 {
			head = make([]byte, min(size, pageBytes))
			err = o.fetch(ctx, head, 0)
		}
		return o, head, err
	}
	objects, r, err := p.openBucket(ctx, rawURL)
	if err != nil {
		return nil, nil, err
	}
	o = &Object{name: rawURL, objects: objects, key: r.key, ctx: ctx, usesTeamKey: r.credentials != nil}
	if wantsHead {
		head, err = o.readHead()
	}
	mayBeEmpty := isPermanent(err) && !errors.Is(err, weirblob.ErrRefused) && !IsAccessError(err) // An empty object has no first page.
	if !wantsHead || mayBeEmpty {
		head, err = nil, o.stat()
	}
	if isNotFound(err) && isBucketMissing(ctx, objects) {
		err = noBucketError(rawURL)
	} else if isNotFound(err) && path.Ext(o.key) == "" {
		err = &friendlyError{"file does not exist; if it is a directory, end its name with a slash", fs.ErrNotExist}
	}
	if err != nil {
		return nil, nil, o.pathError("open", err)
	}
	return o, head, nil
}

// readHead is like stat, and also returns the first page.
func (o *Object) readHead() (head []byte, err error) {
	err = retry(o.ctx, func(ctx context.Context, extendDeadline func(size int64)) error {
		extendDeadline(readAhead * pageBytes) // Other objects share the link.
		reader, err := o.objects.NewRangeReader(ctx, o.key, 0, pageBytes, readOptions)
		if err != nil {
			return err
		}
		defer reader.Close() // read-only, so the error does not matter
		o.size, o.modified, head = reader.Size(), reader.ModTime(), make([]byte, min(reader.Size(), pageBytes))
		_, err = io.ReadFull(reader, head)
		return err
	})
	return head, err
}

// stat sets the object's size, modification time and checksum.
func (o *Object) stat() error {
	return retry(o.ctx, func(ctx context.Context, _ func(size int64)) error {
		attributes, err := attributesOf(ctx, o.objects, o.key)
		if err == nil {
			o.size, o.modified, o.version = attributes.Size, attributes.ModTime, versionOf(attributes)
			o.checksum = checksum.Sum(attributes.Metadata[checksumKey])
		}
		return err
	})
}

// ModTime returns the modification time that the object had when it was opened.
func (o *Object) ModTime() time.Time { return o.modified }

// Version returns a string that identifies the content that the object had when it was opened, or "" if it is unknown.
func (o *Object) Version() string {
	if o.version == "" {
		return ""
	}
	return fmt.Sprintf("%s %d %d", o.version, o.size, o.modified.UnixNano())
}

// isBucketMissing reports whether the bucket does not exist. S3 returns the same error for a missing object and a
// missing bucket.
func isBucketMissing(ctx context.Context, objects *blob.Bucket) bool {
	return isNotFound(retry(ctx, func(ctx context.Context, _ func(size int64)) error {
		_, _, err := objects.ListPage(ctx, blob.FirstPageToken, 1, nil)
		return err
	}))
}

func noBucketError(rawURL string) error {
	u, err := url.Parse(rawURL)
	if err != nil {
		return fs.ErrNotExist
	}
	return &friendlyError{"no such bucket: " + u.Host, fs.ErrNotExist}
}

// Find returns the URLs of the objects that match pattern, sorted by key. '*' matches any characters except a slash. It
// enforces the policy, unless p is nil.
func (p *Policy) Find(ctx context.Context, pattern string) (urls []string, err error) {
	if p.isRemote() {
		return p.Remote.Find(ctx, pattern)
	}
	return p.find(ctx, pattern, path.Match)
}

// Below returns the URLs of all objects at any depth below prefix, which ends in a slash and may be a pattern.
func (p *Policy) Below(ctx context.Context, prefix string) (urls []string, err error) {
	if p.isRemote() {
		return p.Remote.Below(ctx, prefix)
	}
	base, parameters, hasQuery := strings.Cut(prefix, "?")
	base += "*"
	if hasQuery {
		base += "?" + parameters
	}
	return p.find(ctx, base, func(pattern, key string) (bool, error) {
		depth, parts := strings.Count(pattern, "/")+1, strings.Split(key, "/")
		if len(parts) < depth || strings.HasSuffix(key, "/") { // Some tools create directory marker objects.
			return false, nil
		}
		return path.Match(pattern, strings.Join(parts[:depth], "/"))
	})
}

func (p *Policy) find(ctx context.Context, pattern string, match func(pattern, key string) (bool, error)) (urls []string, err error) {
	objects, r, err := p.openBucket(ctx, pattern)
	if err != nil {
		return nil, err
	}
	prefix, _, isPattern := strings.Cut(r.key, "*")
	if !isPattern {
		return []string{pattern}, nil
	}
	u, err := url.Parse(pattern)
	if err != nil {
		return nil, err
	}
	err = retry(ctx, func(ctx context.Context, extendDeadline func(size int64)) error {
		urls = nil
		for entries := objects.List(&blob.ListOptions{Prefix: prefix}); ; {
			entry, err := entries.Next(ctx)
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err != nil {
				return err
			}
			extendDeadline(0)
			if r.hidesStore && p.inStore(location{scheme: r.scheme, bucket: r.bucket, key: entry.Key}) {
				continue
			}
			if matches, err := match(r.key, entry.Key); err != nil {
				return err
			} else if matches {
				u.Path = "/" + strings.TrimPrefix(entry.Key, u.Query().Get("prefix"))
				urls = append(urls, u.String())
			}
		}
	})
	if isNotFound(err) {
		err = noBucketError(pattern)
	}
	if err != nil {
		return nil, fmt.Errorf("look up %s: %w", pattern, err)
	}
	return urls, nil
}

// openBucket returns the client of the bucket that contains the object at rawURL, enforcing the policy unless p is nil.
func (p *Policy) openBucket(ctx context.Context, rawURL string) (objects *blob.Bucket, r route, err error) {
	if p == nil {
		r.location, err = parseLocation(rawURL)
	} else {
		r, err = p.route(rawURL)
	}
	if err != nil {
		return nil, r, err
	}
	if r.key == "" {
		return nil, r, fmt.Errorf("%s is a bucket, not a file; add the file's key", rawURL)
	}
	objects, err = r.client(ctx)
	return objects, r, err
}

// Size returns the size of the object in bytes.
func (o *Object) Size() int64 { return o.size }

// ReadAt implements io.ReaderAt.
func (o *Object) ReadAt(p []byte, offset int64) (n int, err error) {
	if offset >= o.size {
		return 0, io.EOF
	}
	want := p[:min(int64(len(p)), o.size-offset)]
	if err := o.ReadRange(o.ctx, want, offset); err != nil {
		return 0, err
	}
	if len(want) < len(p) {
		return len(want), io.EOF
	}
	return len(want), nil
}

// ReadRange fills p with the bytes at offset, which must all exist. It is safe for concurrent use.
func (o *Object) ReadRange(ctx context.Context, p []byte, offset int64) error {
	if o.download != nil {
		return o.download.read(ctx, p, offset)
	}
	return o.fetch(ctx, p, offset)
}

// fetch is ReadRange without the download.
func (o *Object) fetch(ctx context.Context, p []byte, offset int64) error {
	if o.remote != nil {
		return o.remote.ReadObject(ctx, o.name, p, offset)
	}
	err := retry(ctx, func(ctx context.Context, extendDeadline func(size int64)) error {
		extendDeadline(int64(len(p)))
		reader, err := o.objects.NewRangeReader(ctx, o.key, offset, int64(len(p)), readOptions)
		if err != nil {
			return err
		}
		defer reader.Close() // read-only, so the error does not matter
		_, err = io.ReadFull(reader, p)
		return err
	})
	if err != nil {
		return o.pathError("read", err)
	}
	return nil
}

// Read implements io.Reader.
func (o *Object) Read(p []byte) (int, error) {
	if o.offset == o.size {
		return 0, io.EOF
	}
	if len(o.block) == 0 {
		if o.buffer == nil {
			o.buffer = make([]byte, min(blockBytes, o.size))
		}
		o.block = o.buffer[:min(int64(len(o.buffer)), o.size-o.offset)]
		if _, err := o.ReadAt(o.block, o.offset); err != nil {
			o.block = nil
			return 0, err
		}
	}
	n := copy(p, o.block)
	o.block = o.block[n:]
	o.offset += int64(n)
	return n, nil
}

// Close implements io.Closer. It does nothing, because objects share their client.
func (o *Object) Close() error { return nil }

func (o *Object) pathError(op string, err error) error {
	code := s3Code(err)
	switch {
	case isNotFound(err):
		err = fs.ErrNotExist
	case errors.Is(err, weirblob.ErrRefused), errors.Is(err, fs.ErrPermission): // The error names its cause.
	case gcerrors.Code(err) == gcerrors.PermissionDenied || httpStatus(err) == http.StatusForbidden:
		var cause string
		if code != "" && code != "AccessDenied" && code != "Forbidden" { // such as InvalidAccessKeyId
			cause = " (" + code + ")"
		}
		err = &friendlyError{"access denied with the credentials in the environment" + cause, fs.ErrPermission}
		if o.usesTeamKey {
			err = &friendlyError{"access denied" + cause + "; check the team's secrets AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", fs.ErrPermission}
		}
	case isPermanent(err):
		err = fmt.Errorf("%w: %w", weirblob.ErrRefused, err)
	}
	return &fs.PathError{Op: op, Path: o.name, Err: err}
}
