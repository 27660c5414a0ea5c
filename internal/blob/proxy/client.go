package proxy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/wait"
)

// Client is the store and the buckets behind a proxy. A call waits for a proxy that is not listening, until its context
// is done. It is safe for concurrent use.
type Client struct {
	http  *http.Client
	sizes sizeGuesses
}

var (
	_ blob.Store    = (*Client)(nil)
	_ bucket.Remote = (*Client)(nil)
)

// redialInterval is the delay between attempts to connect to a proxy that is starting or restarting.
const redialInterval = 20 * time.Millisecond

// Open returns a client for a store URL, and false if it is not the URL of a proxy. It does not connect.
func Open(storeURL string) (*Client, bool) {
	socket, ok := socketOf(storeURL)
	if !ok {
		return nil, false
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		for {
			conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
			if err == nil || !wait.Sleep(ctx, redialInterval) {
				return conn, err
			}
		}
	}
	return &Client{http: &http.Client{Transport: &http.Transport{DialContext: dial, MaxIdleConnsPerHost: maxCalls, DisableCompression: true}}}, true
}

// call sends a request, and passes a successful response to read.
func (c *Client) call(ctx context.Context, op string, args url.Values, content []byte, read func(*http.Response) error) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://proxy/"+op+"?"+args.Encode(), nil)
	if err != nil {
		return err
	}
	if len(content) > 0 {
		body := &requestBody{Reader: bytes.NewReader(content), closed: make(chan struct{}, 1)}
		request.Body, request.ContentLength = body, int64(len(content))
		defer func() { <-body.closed }() // The transport may read it after Do returns, but the caller may reuse content.
	}
	response, err := c.http.Do(request)
	if err == nil {
		defer response.Body.Close()
		if response.StatusCode == http.StatusOK {
			err = read(response)
		} else if failure := new(remoteError); decode(failure)(response) == nil {
			return failure
		} else {
			err = fmt.Errorf("unexpected response: %s", response.Status)
		}
	}
	if err != nil { // As an I/O error, it does not fail a step permanently.
		return &fs.PathError{Op: op + " through the store proxy", Path: args.Get("key"), Err: err}
	}
	return nil
}

// requestBody signals when the transport has finished with it.
type requestBody struct {
	io.Reader
	closed chan struct{}
}

func (b *requestBody) Close() error {
	wait.Notify(b.closed)
	return nil
}

// decode returns a function that reads a JSON response into dst.
func decode(dst any) func(*http.Response) error {
	return func(response *http.Response) error {
		content, err := io.ReadAll(response.Body) // to the end, so that the connection is reused
		if err != nil {
			return err
		}
		return json.Unmarshal(content, dst)
	}
}

// result makes a call that has one argument and a JSON result.
func result[T any](ctx context.Context, c *Client, op, key string, content []byte) (T, error) {
	var value T
	err := c.call(ctx, op, url.Values{"key": {key}}, content, decode(&value))
	return value, err
}

// Put implements blob.Store.
func (c *Client) Put(ctx context.Context, key string, content []byte) error {
	_, err := result[bool](ctx, c, "put", key, content)
	return err
}

// PutUnsynced implements blob.Store.
func (c *Client) PutUnsynced(ctx context.Context, key string, content []byte) error {
	_, err := result[bool](ctx, c, "put-unsynced", key, content)
	return err
}

// Create implements blob.Store.
func (c *Client) Create(ctx context.Context, key string, content []byte) (bool, error) {
	return result[bool](ctx, c, "create", key, content)
}

// Get implements blob.Store. The server reserves memory for the limit of a read, so Get first tries a limit that has sufficed
// for similar objects.
func (c *Client) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	guess := min(c.sizes.guess(key), limit)
	content, err := c.get(ctx, key, guess)
	if guess < limit && errors.Is(err, blob.ErrTooLarge) {
		content, err = c.get(ctx, key, limit)
	}
	if err == nil {
		c.sizes.observe(key, int64(len(content)))
	}
	return content, err
}

func (c *Client) get(ctx context.Context, key string, limit int64) ([]byte, error) {
	var content []byte
	err := c.call(ctx, "get", url.Values{"key": {key}, "bytes": {strconv.FormatInt(limit, 10)}}, nil, func(response *http.Response) error {
		content = blob.GetBuffer(max(response.ContentLength, 0))
		_, err := io.ReadFull(response.Body, content)
		return err
	})
	if errors.Is(err, io.ErrUnexpectedEOF) {
		if _, reason := result[bool](ctx, c, "verify", key, nil); errors.Is(reason, blob.ErrDamaged) {
			return nil, reason
		}
	}
	if err != nil {
		return nil, err
	}
	return content, nil
}

// List implements blob.Store.
func (c *Client) List(ctx context.Context, prefix string) ([]blob.Object, error) {
	return result[[]blob.Object](ctx, c, "list", prefix, nil)
}

// Touch implements blob.Store.
func (c *Client) Touch(ctx context.Context, key string) (bool, error) {
	return result[bool](ctx, c, "touch", key, nil)
}

// Delete implements blob.Store.
func (c *Client) Delete(ctx context.Context, key string) error {
	_, err := result[bool](ctx, c, "delete", key, nil)
	return err
}

// DeleteBatch implements blob.BatchDeleter.
func (c *Client) DeleteBatch(ctx context.Context, keys []string) error {
	_, err := result[bool](ctx, c, "delete-batch", keys[0], []byte(strings.Join(keys, "\n")))
	return err
}

// Close implements blob.Store.
func (c *Client) Close() error {
	c.http.CloseIdleConnections()
	return nil
}

// Find implements bucket.Remote.
func (c *Client) Find(ctx context.Context, pattern string) ([]string, error) {
	return result[[]string](ctx, c, "find", pattern, nil)
}

// Below implements bucket.Remote.
func (c *Client) Below(ctx context.Context, prefix string) ([]string, error) {
	return result[[]string](ctx, c, "below", prefix, nil)
}

// StatObject implements bucket.Remote.
func (c *Client) StatObject(ctx context.Context, url string) (int64, time.Time, error) {
	info, err := result[objectInfo](ctx, c, "stat-object", url, nil)
	return info.Bytes, info.Modified, err
}

// ReadObject implements bucket.Remote.
func (c *Client) ReadObject(ctx context.Context, rawURL string, p []byte, offset int64) error {
	for len(p) > 0 {
		block := p[:min(len(p), blockBytes)]
		args := url.Values{"key": {rawURL}, "offset": {strconv.FormatInt(offset, 10)}, "bytes": {strconv.Itoa(len(block))}}
		if err := c.call(ctx, "read-object", args, nil, func(response *http.Response) error {
			_, err := io.ReadFull(response.Body, block)
			return err
		}); err != nil {
			return err
		}
		p = p[len(block):]
		offset += int64(len(block))
	}
	return nil
}

// VersionToReplace implements bucket.Remote.
func (c *Client) VersionToReplace(ctx context.Context, url string) (string, error) {
	return result[string](ctx, c, "version-to-replace", url, nil)
}

// Replace implements bucket.Remote.
func (c *Client) Replace(ctx context.Context, rawURL, version, digest string) error {
	return c.call(ctx, "replace", url.Values{"key": {rawURL}, "version": {version}, "digest": {digest}}, nil, decode(new(bool)))
}
