// Package apiserver is a minimal Kubernetes API client: JSON objects over HTTP, and lists kept current by watches. It
// defines no resource types; callers declare structs with the fields that they read.
//
// Start with Open.
package apiserver

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Client calls one API server as one user. Its methods are safe for concurrent use.
type Client struct {
	// Namespace is the namespace of the kubeconfig's context, or of the pod in which this program runs.
	Namespace string

	server string // https://host:port, with an optional path
	http   *http.Client
	user   *credentials
}

// StatusError is an error response of the API server.
type Refusal struct {
	// Code is the HTTP status code.
	Code int `json:"code"`
	// Reason is a machine-readable cause, such as "AlreadyExists".
	Reason string `json:"reason"`
	// Message is a human-readable description.
	Message string `json:"message"`

	after time.Duration // from the Retry-After header, or 0
}

func (r *Refusal) Error() string { return r.Message }

// HasStatus reports whether err is an error response with one of the given HTTP status codes.
func Refused(err error, codes ...int) bool {
	var refusal *Refusal
	if !errors.As(err, &refusal) {
		return false
	}
	for _, code := range codes {
		if refusal.Code == code {
			return true
		}
	}
	return false
}

// Content types of request bodies.
const (
	merge = "application/strategic-merge-patch+json"
	apply = "application/apply-patch+yaml"
	plain = "application/json"
)

// Get reads an object or a list, such as /api/v1/namespaces/default/pods.
func (c *Client) Get(ctx context.Context, path string, query url.Values, into any) error {
	return c.do(ctx, http.MethodGet, path, query, "", nil, into)
}

// Create creates an object in the collection at path. into may be nil.
func (c *Client) Create(ctx context.Context, path string, object, into any) error {
	return c.do(ctx, http.MethodPost, path, url.Values{"fieldValidation": {"Strict"}}, plain, object, into)
}

// Merge updates the given fields of an object with a strategic merge patch.
func (c *Client) Merge(ctx context.Context, path string, fields, into any) error {
	return c.do(ctx, http.MethodPatch, path, url.Values{"fieldValidation": {"Strict"}}, merge, fields, into)
}

// Apply creates or updates an object with a forced server-side apply. Unknown fields are rejected.
func (c *Client) Apply(ctx context.Context, path, manager string, object, into any) error {
	query := url.Values{"fieldManager": {manager}, "force": {"true"}, "fieldValidation": {"Strict"}}
	return c.do(ctx, http.MethodPatch, path, query, apply, object, into)
}

// Delete deletes an object. options may be nil. A missing object is not an error.
func (c *Client) Delete(ctx context.Context, path string, options any) error {
	err := c.do(ctx, http.MethodDelete, path, nil, plain, options, nil)
	if Refused(err, http.StatusNotFound) {
		return nil
	}
	return err
}

const (
	// requestTimeout bounds every request but a watch.
	requestTimeout = 30 * time.Second
	// A throttled request is sent up to throttledAttempts times, throttledDelay apart unless the server sends
	// Retry-After.
	busyTries, busyPause = 5, time.Second
	maxAnswerBytes       = 256 << 20
)

func (c *Client) do(ctx context.Context, method, path string, query url.Values, kind string, body, into any) error {
	var encoded []byte
	if body != nil {
		var err error
		if encoded, err = json.Marshal(body); err != nil {
			return fmt.Errorf("%s %s: %w", method, path, err)
		}
	}
	for try := 1; ; try++ {
		err := c.once(ctx, method, path, query, kind, encoded, into)
		var busy *Refusal
		if !errors.As(err, &busy) || busy.Code != http.StatusTooManyRequests || try == busyTries {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(cmp.Or(busy.after, busyPause)):
		}
	}
}

func (c *Client) once(ctx context.Context, method, path string, query url.Values, kind string, body []byte, into any) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	answer, err := c.send(ctx, method, path, query, kind, body)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	content, err := io.ReadAll(io.LimitReader(answer.Body, maxAnswerBytes))
	if err != nil {
		return fmt.Errorf("%s %s: %w", method, path, err)
	}
	if into == nil {
		return nil
	}
	if err := json.Unmarshal(content, into); err != nil {
		return fmt.Errorf("%s %s: invalid response: %w", method, path, err)
	}
	return nil
}

// send returns a successful response, whose body the caller closes. After a 401 it reloads the credentials and retries
// once.
func (c *Client) send(ctx context.Context, method, path string, query url.Values, kind string, body []byte) (*http.Response, error) {
	address := c.server + path
	if len(query) > 0 {
		address += "?" + query.Encode()
	}
	for renewed := false; ; renewed = true {
		request, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
		if err != nil {
			return nil, err
		}
		if body != nil {
			request.Header.Set("Content-Type", kind)
		}
		request.Header.Set("Accept", plain)
		request.Header.Set("User-Agent", "weir")
		if err := c.user.authorize(ctx, request); err != nil {
			return nil, err
		}
		answer, err := c.http.Do(request)
		if err != nil {
			return nil, fmt.Errorf("call the Kubernetes API server: %w", err)
		}
		if answer.StatusCode < http.StatusMultipleChoices {
			return answer, nil
		}
		refusal := read(answer)
		answer.Body.Close()
		if answer.StatusCode != http.StatusUnauthorized || renewed || !c.user.renew() {
			return nil, refusal
		}
	}
}

// readError converts an error response to a StatusError.
func read(answer *http.Response) *Refusal {
	content, _ := io.ReadAll(io.LimitReader(answer.Body, 1<<20)) // a partial body is good enough
	refusal := new(Refusal)
	if err := json.Unmarshal(content, refusal); err != nil || refusal.Message == "" {
		refusal.Message = fmt.Sprintf("the Kubernetes API server returned %s: %s", answer.Status, bytes.TrimSpace(content))
	}
	refusal.Code = answer.StatusCode
	if seconds, err := strconv.Atoi(answer.Header.Get("Retry-After")); err == nil {
		refusal.after = time.Duration(seconds) * time.Second
	}
	return refusal
}
