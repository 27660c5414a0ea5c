// Package probe compares the measured numerics classes of a training job's processes. Each computes the digest of a few
// operations (python/weir/_task/probe.py). The first digest is stored beside the job's description, and so is the first one
// that differs from it, for the other workers to find. Neither is part of the model. Start with Check.
package probe

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"github.com/weir-ml/weir/internal/blob"
)

// Key suffixes of a job's objects, which are appended to the job's modelspec key. Each object holds a Result.
const (
	firstObject     = "/probe.json"
	differentObject = "/probe-different.json"
)

// maxBytes bounds a stored Result.
const maxBytes = 16 << 10

// Result is the probe of one process.
type Result struct {
	// Version identifies the operations. Digests of different versions are not compared.
	Version int    `json:"version"`
	Digest  string `json:"digest"`
	// Description names the libraries, their kernels and the processor.
	Description string `json:"description"`
	// Node is set by Check.Compare.
	Node string `json:"node,omitempty"`
}

// differenceOf returns the sentence that names two machines, or "" if their results are not known to differ.
func differenceOf(first, other Result) string {
	if first.Version != other.Version || first.Digest == other.Digest {
		return ""
	}
	return fmt.Sprintf("node %s (%s) rounds differently from node %s (%s), on which training started",
		other.Node, other.Description, first.Node, first.Description)
}

// Check is one worker's part of the comparison. It is safe for concurrent use. A nil *Check finds no difference.
type Check struct {
	store     blob.Store
	key, node string
	warnf     func(format string, args ...any)

	mu         sync.Mutex // guards the fields below
	compared   Result     // the latest argument of Compare that has succeeded
	difference string
}

// NewCheck returns the Check of a worker on a node. key is the job's modelspec key. warnf receives the first difference.
func NewCheck(store blob.Store, key, node string, warnf func(format string, args ...any)) *Check {
	return &Check{store: store, key: key, node: node, warnf: warnf}
}

// Inherit copies the probes of the job at parentKey to its fork at key, unless the fork has its own probes.
func Inherit(ctx context.Context, store blob.Store, parentKey, key string) error {
	for _, object := range []string{firstObject, differentObject} {
		content, err := store.Get(ctx, parentKey+object, maxBytes)
		if errors.Is(err, blob.ErrNotFound) {
			return nil
		}
		if err == nil {
			_, err = store.Create(ctx, key+object, content)
		}
		if err != nil {
			return fmt.Errorf("copy the numerics probe of the fork's parent: %w", err)
		}
	}
	return nil
}

// Compare compares the result of a process with the job's first result. If the job has no result yet, this one is stored
// as the first. Compare must be called before the process's first gradient. A difference is not an error. result is nil
// for a program that has no probe.
func (c *Check) Compare(ctx context.Context, result *Result) error {
	if c == nil || result == nil {
		return nil
	}
	own := Result{result.Version, fmt.Sprintf("%.64s", result.Digest), fmt.Sprintf("%.300s", result.Description), c.node}
	c.mu.Lock()
	isKnown := own == c.compared
	c.mu.Unlock()
	if isKnown {
		return nil
	}
	first, err := c.create(ctx, firstObject, own)
	if err != nil {
		return err
	}
	if difference := differenceOf(first, own); difference != "" {
		if _, err := c.create(ctx, differentObject, own); err != nil {
			return err
		}
		c.report(difference)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.compared = own
	return nil
}

// Refresh looks for a difference that another worker has found, even if that worker has since been replaced.
func (c *Check) Refresh(ctx context.Context) error {
	if c == nil || c.Difference() != "" {
		return nil
	}
	other, err := c.read(ctx, differentObject)
	if errors.Is(err, blob.ErrNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	first, err := c.read(ctx, firstObject)
	if err != nil {
		return err
	}
	c.report(differenceOf(first, other))
	return nil
}

// Difference returns the sentence that names two machines of the job whose results differ, or "" if Compare and Refresh
// have found none. It does not block.
func (c *Check) Difference() string {
	if c == nil {
		return ""
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.difference
}

func (c *Check) report(difference string) {
	c.mu.Lock()
	isNew := c.difference == "" && difference != ""
	if isNew {
		c.difference = difference
	}
	c.mu.Unlock()
	if isNew {
		c.warnf("this training job may not be bit-for-bit reproducible: %s; "+
			"install the same packages on all nodes, and select one kind of processor with 'where'", difference)
	}
}

// create stores a result unless the object exists, and returns the stored one.
func (c *Check) create(ctx context.Context, object string, r Result) (Result, error) {
	content, err := json.Marshal(r)
	if err != nil {
		return r, err
	}
	created, err := c.store.Create(ctx, c.key+object, content)
	if err != nil {
		return r, fmt.Errorf("store the numerics probe: %w", err)
	}
	if created {
		return r, nil
	}
	return c.read(ctx, object)
}

func (c *Check) read(ctx context.Context, object string) (r Result, err error) {
	content, err := c.store.Get(ctx, c.key+object, maxBytes)
	if err == nil {
		err = json.Unmarshal(content, &r)
	}
	if err != nil {
		return r, fmt.Errorf("read the numerics probe %s: %w", c.key+object, err)
	}
	return r, nil
}
