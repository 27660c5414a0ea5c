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
	"slices"
	"strconv"
	"time"

	"github.com/weir-ml/weir/internal/wait"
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
type StatusError struct {
	// Code is the HTTP status code.
	Code int `json:"code"`
	// Reason is a machine-readable cause, such as "AlreadyExists".
	Reason string `json:"reason"`
	// Message is a human-readable description.
	Message string `json:"message"`

	retryAfter time.Duration // from the Retry-After header, or 0
}

func (e *StatusError) Error() string { return e.Message }

// HasStatus reports whether err is an error response with one of the given HTTP status codes.
func HasStatus(err error, codes ...int) bool {
	statusErr, ok := errors.AsType[*StatusError](err)
	return ok && slices.Contains(codes, statusErr.Code)
}

// Content types of request bodies.
const (
	contentMergePatch = "application/strategic-merge-patch+json"
	contentApplyPatch = "application/apply-patch+yaml"
	contentJSON       = "application/json"
)

// Get reads an object or a list, such as /api/v1/namespaces/default/pods.
func (c *Client) Get(ctx context.Context, path string, query url.Values, dst any) error {
	return c.do(ctx, http.MethodGet, path, query, "", nil, dst)
}

// Create creates an object in the collection at path. dst may be nil.
func (c *Client) Create(ctx context.Context, path string, object, dst any) error {
	return c.do(ctx, http.MethodPost, path, url.Values{"fieldValidation": {"Strict"}}, contentJSON, object, dst)
}

// Merge updates the given fields of an object with a strategic merge patch.
func (c *Client) Merge(ctx context.Context, path string, fields any) error {
	return c.do(ctx, http.MethodPatch, path, url.Values{"fieldValidation": {"Strict"}}, contentMergePatch, fields, nil)
}

// Apply creates or updates an object with a forced server-side apply. Unknown fields are rejected.
func (c *Client) Apply(ctx context.Context, path, manager string, object any) error {
	query := url.Values{"fieldManager": {manager}, "force": {"true"}, "fieldValidation": {"Strict"}}
	return c.do(ctx, http.MethodPatch, path, query, contentApplyPatch, object, nil)
}

// Delete deletes an object. options may be nil. A missing object is not an error.
func (c *Client) Delete(ctx context.Context, path string, options any) error {
	err := c.do(ctx, http.MethodDelete, path, nil, contentJSON, options, nil)
	if HasStatus(err, http.StatusNotFound) {
		return nil
	}
	return err
}

const (
	// requestTimeout bounds every request but a watch.
	requestTimeout = 30 * time.Second
	// A throttled request is sent up to throttledAttempts times, throttledDelay apart unless the server sends
	// Retry-After.
	throttledAttempts, throttledDelay = 5, time.Second
	maxResponseBytes                  = 256 << 20
)

func (c *Client) do(ctx context.Context, method, path string, query url.Values, contentType string, body, dst any) error {
	var encoded []byte
	if body != nil {
		var err error
		if encoded, err = json.Marshal(body); err != nil {
			return fmt.Errorf("%s %s: %w", method, path, err)
		}
	}
	for attempt := 1; ; attempt++ {
		err := c.doOnce(ctx, method, path, query, contentType, encoded, dst)
		var statusErr *StatusError
		if !errors.As(err, &statusErr) || statusErr.Code != http.StatusTooManyRequests || attempt == throttledAttempts {
			return err
		}
		if !wait.Sleep(ctx, cmp.Or(statusErr.retryAfter, throttledDelay)) {
			return err
		}
	}
}

func (c *Client) doOnce(ctx context.Context, method, path string, query url.Values, contentType string, body []byte, dst any) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	response, err := c.send(ctx, method, path, query, contentType, body)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	content, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	if err != nil {
		return fmt.Errorf("%s %s: %w", method, path, err)
	}
	if dst == nil {
		return nil
	}
	if err := json.Unmarshal(content, dst); err != nil {
		return fmt.Errorf("%s %s: invalid response: %w", method, path, err)
	}
	return nil
}

// send returns a successful response, whose body the caller closes. After a 401 it reloads the credentials and retries
// once.
func (c *Client) send(ctx context.Context, method, path string, query url.Values, contentType string, body []byte) (*http.Response, error) {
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
			request.Header.Set("Content-Type", contentType)
		}
		request.Header.Set("Accept", contentJSON)
		request.Header.Set("User-Agent", "weir")
		if err := c.user.authorize(ctx, request); err != nil {
			return nil, err
		}
		response, err := c.http.Do(request)
		if err != nil {
			return nil, fmt.Errorf("call the Kubernetes API server: %w", err)
		}
		if response.StatusCode < http.StatusMultipleChoices {
			return response, nil
		}
		statusErr := readError(response)
		response.Body.Close()
		if response.StatusCode != http.StatusUnauthorized || renewed || !c.user.invalidate() {
			return nil, statusErr
		}
	}
}

// readError converts an error response to a StatusError.
func readError(response *http.Response) *StatusError {
	content, _ := io.ReadAll(io.LimitReader(response.Body, 1<<20)) // a partial body is good enough
	statusErr := new(StatusError)
	if err := json.Unmarshal(content, statusErr); err != nil || statusErr.Message == "" {
		statusErr.Message = fmt.Sprintf("the Kubernetes API server returned %s: %s", response.Status, bytes.TrimSpace(content))
	}
	statusErr.Code = response.StatusCode
	if seconds, err := strconv.Atoi(response.Header.Get("Retry-After")); err == nil {
		statusErr.retryAfter = time.Duration(seconds) * time.Second
	}
	return statusErr
}
