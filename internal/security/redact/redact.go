// Package redact removes secrets from program output.
//
// It detects a secret verbatim and in base64, JSON, URL and hexadecimal encoding, even when the secret is split across
// lines or writes. It also detects each long line of a multiline secret. It misses other transformations, and a line
// break within the first few characters (see minPrefixBeforeBreak).
//
// Start with New. Writer redacts a stream, and Text a string.
package redact

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"io"
	"net/url"
	"strings"
)

const (
	// MinLength is the length of the shortest secret that is redacted. Shorter ones would often match by chance.
	MinLength = 4
	// Mark replaces each redacted secret.
	Mark = "***"
	// minLineLength is the minimum length at which a line of a multiline secret is redacted on its own.
	minLineLength = 12
	// minPrefixBeforeBreak is how many bytes of a secret must precede a line break for the match to continue on the
	// next line.
	minPrefixBeforeBreak = 4
)

// Redactor redacts a fixed set of secrets. It is safe for concurrent use. A nil Redactor redacts nothing.
type Redactor struct {
	states []state
	// firstBytes marks the bytes that start a pattern. Few do, so most input bypasses the automaton.
	firstBytes [256]bool
}

// state is a node of the Aho-Corasick automaton. It represents the longest suffix of the input that is a prefix of a
// pattern.
type state struct {
	next map[byte]int32
	// fail is the failure link: the state for the next shorter suffix that is a prefix of a pattern.
	fail int32
	// depth is the length of the suffix. matchLen is the length of the longest pattern that it ends with, or 0.
	depth, matchLen int32
}

// New returns a Redactor for the secrets, or nil if there is nothing to redact.
func New(secrets ...[]byte) *Redactor {
	r := &Redactor{states: make([]state, 1)}
	for _, secret := range secrets {
		for _, encoding := range encodingsOf(string(secret)) {
			r.add(encoding)
		}
	}
	if len(r.states) == 1 {
		return nil
	}
	r.buildFailLinks()
	return r
}

// encodingsOf returns the encodings of a secret, with line breaks removed.
func encodingsOf(secret string) []string {
	secret = strings.TrimRight(secret, "\r\n")
	if len(secret) < MinLength {
		return nil
	}
	quoted, _ := json.Marshal(secret) // Strings always marshal.
	encodings := []string{
		secret, strings.Trim(string(quoted), `"`), url.QueryEscape(secret), url.PathEscape(secret),
		hex.EncodeToString([]byte(secret)), strings.ToUpper(hex.EncodeToString([]byte(secret))),
	}
	if lines := strings.FieldsFunc(secret, isLineEnd); len(lines) > 1 {
		for _, line := range lines {
			if len(line) >= minLineLength {
				encodings = append(encodings, line)
			}
		}
	}
	// The base64 encoding of a secret depends on its offset modulo 3. Digits that also encode neighboring bytes are
	// omitted.
	for padding := range 3 {
		padded := make([]byte, padding, padding+len(secret))
		padded = append(padded, secret...)
		first, last := (padding*8+5)/6, len(padded)*8/6
		if last-first < 2*MinLength {
			continue
		}
		for _, encoding := range []*base64.Encoding{base64.RawStdEncoding, base64.RawURLEncoding} {
			encodings = append(encodings, encoding.EncodeToString(padded)[first:last])
		}
	}
	for i, form := range encodings {
		encodings[i] = strings.Join(strings.FieldsFunc(form, isLineEnd), "")
	}
	return encodings
}

func isLineEnd(r rune) bool { return r == '\n' || r == '\r' }

func (r *Redactor) add(pattern string) {
	if pattern == "" {
		return
	}
	r.firstBytes[pattern[0]] = true
	current := int32(0)
	for i := range len(pattern) {
		next, ok := r.states[current].next[pattern[i]]
		if !ok {
			next = int32(len(r.states))
			if r.states[current].next == nil {
				r.states[current].next = make(map[byte]int32, 1)
			}
			r.states[current].next[pattern[i]] = next
			r.states = append(r.states, state{depth: r.states[current].depth + 1})
		}
		current = next
	}
	r.states[current].matchLen = r.states[current].depth
}

// buildFailLinks computes the failure links in breadth-first order.
func (r *Redactor) buildFailLinks() {
	queue := []int32{0}
	for len(queue) > 0 {
		at := queue[0]
		queue = queue[1:]
		for b, next := range r.states[at].next {
			if at != 0 {
				r.states[next].fail = r.step(r.states[at].fail, b)
			}
			r.states[next].matchLen = max(r.states[next].matchLen, r.states[r.states[next].fail].matchLen)
			queue = append(queue, next)
		}
	}
}

// step returns the next state of the automaton, given its current state and the input byte b.
func (r *Redactor) step(at int32, b byte) int32 {
	for {
		if next, ok := r.states[at].next[b]; ok {
			return next
		}
		if at == 0 {
			return 0
		}
		at = r.states[at].fail
	}
}

// Text returns text with all secrets redacted.
func (r *Redactor) Text(text string) string {
	if r == nil || text == "" {
		return text
	}
	var out strings.Builder
	w := r.Writer(&out)
	_, _ = w.Write([]byte(text)) // A Builder never fails.
	_ = w.Close()
	return out.String()
}

// Outputs redacts JSON-encoded values in place.
func (r *Redactor) Outputs(values map[string]string) {
	if r == nil {
		return
	}
	for name, value := range values {
		redacted := r.Text(value)
		if !json.Valid([]byte(redacted)) { // The secret was part of a number.
			redacted = `"` + Mark + `"`
		}
		values[name] = redacted
	}
}

// Writer returns a writer that redacts its input and writes the result to next. It buffers a possible prefix of a
// secret until the next Write or Close. Close does not close next. The writer is not safe for concurrent use.
func (r *Redactor) Writer(next io.Writer) io.WriteCloser {
	if r == nil {
		return nopCloser{next}
	}
	return &writer{redactor: r, next: next}
}

// nopCloser is the pass-through writer of a nil Redactor.
type nopCloser struct{ io.Writer }

func (nopCloser) Close() error { return nil }

type writer struct {
	redactor *Redactor
	next     io.Writer
	state    int32
	// pending buffers bytes that may belong to a secret, and isSecret marks those that do. inSecret is set if the last
	// released byte was redacted.
	pending  []byte
	isSecret []bool
	inSecret bool
	out      []byte
}

func (w *writer) Write(p []byte) (int, error) {
	w.out = w.out[:0]
	for i := 0; i < len(p); i++ {
		if w.state == 0 && !w.redactor.firstBytes[p[i]] { // the common case
			w.release(len(w.pending))
			w.out, w.inSecret = append(w.out, p[i]), false
			continue
		}
		w.consume(p[i])
	}
	// The last depth bytes, not counting line breaks, may be the start of a secret.
	keep, depth := len(w.pending), w.redactor.states[w.state].depth
	for ; depth > 0; keep-- {
		if !isLineEnd(rune(w.pending[keep-1])) {
			depth--
		}
	}
	w.release(keep)
	return len(p), w.flush()
}

func (w *writer) flush() error {
	if len(w.out) == 0 {
		return nil
	}
	_, err := w.next.Write(w.out)
	w.out = w.out[:0]
	return err
}

func (w *writer) consume(b byte) {
	w.pending = append(w.pending, b)
	w.isSecret = append(w.isSecret, false)
	if isLineEnd(rune(b)) {
		if w.redactor.states[w.state].depth < minPrefixBeforeBreak {
			w.state = 0
		}
		return
	}
	w.state = w.redactor.step(w.state, b)
	for i, remaining := len(w.pending)-1, w.redactor.states[w.state].matchLen; remaining > 0; i-- {
		if !isLineEnd(rune(w.pending[i])) {
			w.isSecret[i] = true
			remaining--
		}
	}
}

// release moves the first count held bytes to the output, replacing each hidden run with Mark.
func (w *writer) release(count int) {
	if count == 0 {
		return
	}
	for i, b := range w.pending[:count] {
		if w.isSecret[i] && !w.inSecret {
			w.out = append(w.out, Mark...)
		}
		w.inSecret = w.isSecret[i]
		if !w.inSecret {
			w.out = append(w.out, b)
		}
	}
	w.pending = append(w.pending[:0], w.pending[count:]...)
	w.isSecret = append(w.isSecret[:0], w.isSecret[count:]...)
}

// Close flushes the buffered bytes.
func (w *writer) Close() error {
	w.state = 0
	w.release(len(w.pending))
	return w.flush()
}
