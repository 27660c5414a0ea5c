package bucket

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/feature/s3/transfermanager"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"

	"github.com/weir-ml/weir/internal/blob/cas"
)

// This file writes users' objects. An object appears whole or not at all, because each is one upload, which is canceled
// after any error. Every upload is conditional on the version that it replaces.

const (
	// An upload holds a few parts in memory. Parts grow if an object would need more than maxParts.
	minPartBytes    = 8 << 20
	maxParts        = 9000
	concurrentParts = 2
	// maxConflicts is how often Publish starts again after another writer has replaced the object.
	maxConflicts = 8
	// cleanupTimeout limits the removal of incomplete uploads, which a canceled task also attempts.
	cleanupTimeout = 3 * time.Second
)

// ErrChanged means that an object does not have the version that a write was to replace.
var ErrChanged = errors.New("another writer has changed the object, or the credentials may not read it")

// errTagRejected means that an S3 server refused to replace an object although it has the required ETag.
const errTagRejected refusedError = "the server rejects If-Match with the object's current ETag, both with and without quotes; " +
	"delete the object, or write to a new key"

// Publish copies stored content to a URL, and replaces any object there. It enforces the policy, unless p is nil.
//
// confirm must return nil only if the caller holds its lease. It is called after the object's version was read, and the
// write is conditional on that version. So however long a caller pauses, it cannot overwrite what was written after it
// lost the lease (I8).
func (p *Policy) Publish(ctx context.Context, rawURL string, store cas.Store, digest string, confirm func(context.Context) error) error {
	wasAbsent := false
	for conflicts := 0; ; conflicts++ {
		version, err := p.VersionToReplace(ctx, rawURL)
		if err == nil && version == "" && wasAbsent { // The last attempt conflicted with an object that is still not visible.
			const problem = "the object exists, but the credentials may not read it; allow them to read it, or write to a new key"
			return &fs.PathError{Op: "write", Path: rawURL, Err: &friendlyError{problem, fs.ErrPermission}}
		}
		wasAbsent = version == ""
		if err == nil {
			err = confirm(ctx)
		}
		if err == nil {
			err = p.Replace(ctx, rawURL, version, store, digest)
		}
		if !errors.Is(err, ErrChanged) || conflicts == maxConflicts {
			return err
		}
	}
}

// VersionToReplace returns the version of an object that may be written, or "" if there is no object.
func (p *Policy) VersionToReplace(ctx context.Context, rawURL string) (version string, err error) {
	if p.isRemote() {
		return p.Remote.VersionToReplace(ctx, rawURL)
	}
	t, err := p.target(ctx, rawURL)
	if err != nil {
		return "", err
	}
	return t.version(ctx)
}

// Replace copies stored content to a URL if the object there has the given version, and otherwise returns ErrChanged.
func (p *Policy) Replace(ctx context.Context, rawURL, version string, store cas.Store, digest string) error {
	if p.isRemote() {
		return p.Remote.Replace(ctx, rawURL, version, digest)
	}
	t, err := p.target(ctx, rawURL)
	if err != nil {
		return err
	}
	content, err := store.Open(ctx, digest)
	if err != nil {
		return err
	}
	changed := false
	err = retry(ctx, func(ctx context.Context, extendDeadline func(size int64)) error {
		err := t.upload(ctx, version, content.Clone(ctx), content.Size(), extendDeadline)
		if errors.Is(err, errTagRejected) && !t.togglesQuotes {
			t.togglesQuotes = true
			err = t.upload(ctx, version, content.Clone(ctx), content.Size(), extendDeadline)
		}
		changed = errors.Is(err, ErrChanged)
		if changed {
			return nil
		}
		return err
	})
	if changed {
		err = ErrChanged
	}
	if err == nil && content.Size() >= minPartBytes {
		t.abortEarlierUploads(ctx)
	}
	return t.pathError(err)
}

// Create streams content of the given size to a URL with the credentials of this process. If an object exists there, the
// error wraps fs.ErrExist.
func Create(ctx context.Context, rawURL string, content io.Reader, size int64) error {
	t, err := (*Policy)(nil).target(ctx, rawURL)
	if err != nil {
		return err
	}
	version, err := t.version(ctx)
	if err != nil {
		return err
	}
	if version == "" {
		uploadCtx, cancel := context.WithCancel(ctx) // The content cannot be read twice, so only the SDK retries.
		defer cancel()
		timer := startAttemptTimer(cancel)
		defer timer.Stop()
		err = t.upload(uploadCtx, "", content, size, timer.extend)
		if err = diagnose(normalizeError(err)); err != nil && uploadCtx.Err() != nil && ctx.Err() == nil {
			err = errTimeout
		}
	}
	if version != "" || errors.Is(err, ErrChanged) {
		err = fs.ErrExist
	}
	return t.pathError(err)
}

// target is an object that one call writes.
type target struct {
	route
	name    string
	objects *blob.Bucket
	writer  string // marks the object, so that a write whose response was lost is recognized
	// togglesQuotes sends an ETag without quotes if the server reported it with quotes, and vice versa. Ceph and
	// DigitalOcean Spaces report a quoted ETag, but some versions match only the unquoted form.
	togglesQuotes bool
}

// condition returns a version in the form in which it is sent.
func (t *target) condition(version string) string {
	switch {
	case !t.togglesQuotes:
		return version
	case strings.HasPrefix(version, `"`):
		return strings.Trim(version, `"`)
	}
	return `"` + version + `"`
}

func (p *Policy) target(ctx context.Context, rawURL string) (*target, error) {
	r, err := p.writeRoute(rawURL)
	if err != nil {
		return nil, err
	}
	objects, err := r.client(ctx)
	return &target{route: r, name: rawURL, objects: objects, writer: rand.Text()}, err
}

// version returns the object's version, or "" if the object is missing. It also returns "" if reading is denied, because
// that is how S3 reports a missing object to a caller who may not list the bucket. A write is then still conditional on
// the object's absence.
func (t *target) version(ctx context.Context) (version string, err error) {
	err = retry(ctx, func(ctx context.Context, _ func(size int64)) error {
		attributes, err := attributesOf(ctx, t.objects, t.key)
		if err == nil {
			version = versionOf(attributes)
		}
		return err
	})
	if isNotFound(err) || httpStatus(err) == http.StatusForbidden {
		return "", nil
	}
	return version, t.pathError(err)
}

// upload makes one attempt to replace a version, or to create the object if version is empty.
func (t *target) upload(ctx context.Context, version string, content io.Reader, size int64, extendDeadline func(size int64)) error {
	partBytes := max(minPartBytes, size/maxParts)
	options := &blob.WriterOptions{
		ContentType: contentType, Metadata: map[string]string{writerKey: t.writer}, IfNotExist: version == "",
		BufferSize: int(partBytes), MaxConcurrency: concurrentParts,
	}
	if version != "" {
		options.BeforeWrite = func(as func(any) bool) error { return requireVersion(as, t.condition(version)) }
	}
	uploadCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	source := &uploadSource{content: content, remaining: size, cancel: cancel, onProgress: func() {
		extendDeadline(min(size, (concurrentParts+2)*partBytes) + size/100) // A server may copy the parts to join them.
	}}
	err := t.objects.Upload(uploadCtx, t.key, source, options) // The Azure driver panics if a Writer fails to commit.
	if err == nil {
		return nil
	}
	if multipart, ok := errors.AsType[multipartError](err); ok { // The SDK cannot abort it with a canceled context.
		t.abortUpload(ctx, multipart.UploadID())
	}
	if uploadCtx.Err() != nil && ctx.Err() == nil {
		return context.Cause(uploadCtx)
	}
	return t.explain(ctx, version, err)
}

// uploadSource cancels an upload whose content fails or ends early. Some drivers would publish what they have read.
type uploadSource struct {
	content    io.Reader
	remaining  int64
	cancel     context.CancelCauseFunc
	onProgress func()
}

func (s *uploadSource) Read(p []byte) (int, error) {
	s.onProgress()
	n, err := s.content.Read(p)
	s.remaining -= int64(n)
	if errors.Is(err, io.EOF) && s.remaining != 0 {
		err = fmt.Errorf("the last %d bytes of the content are missing", s.remaining)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		s.cancel(err)
	}
	return n, err
}

// multipartError is an error of an S3 upload that has several parts.
type multipartError interface {
	error
	UploadID() string
}

// explain returns nil if a failed upload has taken effect, ErrChanged if another writer came first, errTagRejected if the
// condition failed although there was no other writer, and otherwise err.
func (t *target) explain(ctx context.Context, version string, err error) error {
	existing, statErr := t.objects.Attributes(ctx, t.key)
	failedCondition := gcerrors.Code(err) == gcerrors.FailedPrecondition || httpStatus(err) == http.StatusPreconditionFailed
	switch {
	case statErr == nil && existing.Metadata[writerKey] == t.writer:
		return nil
	case failedCondition && statErr == nil && version != "" && versionOf(existing) == version && t.objects.As(new(*s3.Client)):
		return errTagRejected
	case statErr == nil && versionOf(existing) != version, isNotFound(normalizeError(statErr)) && version != "",
		failedCondition, s3Code(err) == "NoSuchUpload": // see abortEarlierUploads
		return ErrChanged
	}
	return err
}

// requireVersion makes a write conditional on a version. The portable API has no such condition.
func requireVersion(as func(any) bool, version string) error {
	if input := new(transfermanager.UploadObjectInput); as(&input) {
		input.IfMatch = &version
		return nil
	}
	return requireCloudVersion(as, version)
}

var errUnconditional = errors.New("the bucket's driver has no conditional write, so it cannot replace an object")

// abortEarlierUploads removes the incomplete uploads of the object that killed processes have left. These uploads can no
// longer succeed. Only S3 keeps them forever.
func (t *target) abortEarlierUploads(ctx context.Context) {
	var client *s3.Client
	if !t.objects.As(&client) {
		return
	}
	listCtx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	list, err := client.ListMultipartUploads(listCtx, &s3.ListMultipartUploadsInput{Bucket: &t.bucket, Prefix: &t.key})
	if err != nil {
		logger().Warn("cannot list incomplete uploads; remove them with a lifecycle rule of the bucket", "url", t.name, "error", err)
		return
	}
	for _, upload := range list.Uploads {
		if aws.ToString(upload.Key) == t.key {
			t.abortUpload(ctx, aws.ToString(upload.UploadId))
		}
	}
}

func (t *target) abortUpload(ctx context.Context, id string) {
	var client *s3.Client
	if !t.objects.As(&client) {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	_, err := client.AbortMultipartUpload(ctx, &s3.AbortMultipartUploadInput{Bucket: &t.bucket, Key: &t.key, UploadId: &id})
	if err != nil && httpStatus(err) != http.StatusNotFound {
		logger().Warn("cannot abort an incomplete upload; remove it with a lifecycle rule of the bucket", "url", t.name, "error", err)
	}
}

// pathError keeps the server's message, which may name a bucket policy or a key that the write lacks.
func (t *target) pathError(err error) error {
	switch {
	case err == nil:
		return nil
	case isNotFound(err):
		err = noBucketError(t.name)
	case IsAccessError(err) && t.credentials != nil:
		err = &friendlyError{fmt.Sprintf("%v; check the team's secrets AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", err), fs.ErrPermission}
	case isPermanent(err):
		err = &friendlyError{"the bucket refused the request: " + err.Error(), fs.ErrPermission}
	}
	return &fs.PathError{Op: "write", Path: t.name, Err: err}
}
