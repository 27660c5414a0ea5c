// Package hyperparams stores the hyperparameters that Weir has observed in a script. A record is an immutable object, and the
// replicated state has only its digest.
//
// An agent builds a Record and stores it. The leader adds the values to copies of runs with a Loader.
package hyperparams

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"unicode/utf8"

	"golang.org/x/sync/errgroup"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// The limits of a record. A parameter beyond them is omitted.
const (
	maxParameters = 1000
	maxNameBytes  = 250
	maxValueBytes = 1 << 10
	// maxRecordBytes allows for the escapes in names.
	maxRecordBytes = 4 << 20
)

const format = 1

// Parameter is one hyperparameter.
type Parameter struct {
	Value json.RawMessage `json:"value"`
	// IsDefault is set if a library has chosen the value.
	IsDefault bool `json:"default,omitempty"`
}

// Record has parameters by name.
type Record map[string]Parameter

type stored struct {
	Format     int    `json:"format"`
	Parameters Record `json:"hyperparameters"`
}

// Set adds or replaces a parameter, and reports whether the record has changed. A default does not replace what a user has set.
func (r Record) Set(name string, p Parameter) bool {
	old, isKnown := r[name]
	switch {
	case name == "" || len(name) > maxNameBytes || len(p.Value) == 0 || len(p.Value) > maxValueBytes:
		return false
	case !isKnown && len(r) == maxParameters:
		return false
	case isKnown && p.IsDefault && !old.IsDefault:
		return false
	}
	r[name] = p
	return !isKnown || p.IsDefault != old.IsDefault || string(p.Value) != string(old.Value)
}

// Store writes the record and returns its digest.
func (r Record) Store(ctx context.Context, objects cas.Store) (digest string, err error) {
	var content bytes.Buffer
	encoder := json.NewEncoder(&content)
	encoder.SetEscapeHTML(false) // Escapes could make a value exceed its limit.
	if err := encoder.Encode(stored{format, r}); err != nil {
		return "", err
	}
	_, err = objects.Put(ctx, content.Bytes())
	return cas.Digest(content.Bytes()), err
}

// decode returns the parameters of a stored record. A task may have named any object, so the limits apply again, and anything
// but a record has no parameters.
func decode(digest string, content []byte) *weirv1.Hyperparameters {
	decoded := &weirv1.Hyperparameters{Digest: digest, Values: make(map[string]string)}
	var found stored
	if json.Unmarshal(content, &found) != nil || found.Format != format || !utf8.Valid(content) {
		return decoded
	}
	bounded := make(Record)
	for _, name := range slices.Sorted(maps.Keys(found.Parameters)) {
		p := found.Parameters[name]
		if !bounded.Set(name, p) {
			continue
		}
		decoded.Values[name] = string(p.Value)
		if p.IsDefault {
			decoded.Defaults = append(decoded.Defaults, name)
		}
	}
	return decoded
}

const (
	// maxCachedBytes bounds the records that a Loader keeps. When it is exceeded, the cache is cleared.
	maxCachedBytes     = 16 << 20
	maxConcurrentReads = 8
)

// Loader reads and caches records. The zero value is ready for concurrent use.
type Loader struct {
	mu          sync.Mutex // guards the fields below
	cached      map[string]*weirv1.Hyperparameters
	cachedBytes int
}

// Fill adds the values of the hyperparameters to the steps of runs, which must be copies. The values are shared and read-only.
// A record that is lost stays empty. After any other error, some runs lack their values.
func (l *Loader) Fill(ctx context.Context, objects cas.Store, runs ...*weirv1.Run) error {
	missing := make(map[string][]*weirv1.Step)
	for _, run := range runs {
		for _, step := range run.GetSteps() {
			if h := step.GetHyperparameters(); h != nil && len(h.Values) == 0 {
				missing[h.Digest] = append(missing[h.Digest], step)
			}
		}
	}
	var group errgroup.Group
	group.SetLimit(maxConcurrentReads)
	for digest, steps := range missing {
		group.Go(func() error {
			loaded, err := l.load(ctx, objects, digest)
			if err != nil {
				return fmt.Errorf("read the hyperparameters of step %s: %w", steps[0].Name, err)
			}
			for _, step := range steps {
				step.Hyperparameters = loaded
			}
			return nil
		})
	}
	return group.Wait()
}

func (l *Loader) load(ctx context.Context, objects cas.Store, digest string) (*weirv1.Hyperparameters, error) {
	l.mu.Lock()
	known := l.cached[digest]
	l.mu.Unlock()
	if known != nil {
		return known, nil
	}
	content, err := objects.Get(ctx, digest, maxRecordBytes)
	if err != nil && !blob.IsLost(err) && !errors.Is(err, blob.ErrTooLarge) {
		return nil, err
	}
	loaded := decode(digest, content)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cached == nil || l.cachedBytes > maxCachedBytes {
		l.cached, l.cachedBytes = make(map[string]*weirv1.Hyperparameters), 0
	}
	l.cached[digest] = loaded
	l.cachedBytes += len(digest) + len(content)
	return loaded, nil
}

// Strip removes the values from the steps of a run, and keeps their digests.
func Strip(run *weirv1.Run) {
	for _, step := range run.GetSteps() {
		if h := step.GetHyperparameters(); h != nil {
			step.Hyperparameters = &weirv1.Hyperparameters{Digest: h.Digest}
		}
	}
}
