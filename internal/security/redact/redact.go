// Package redact removes secrets from program output.
//
// A secret is found as it is, as base64, in JSON, in URLs and in hexadecimal digits, also where line ends or the ends of writes divide it, and
// every long line of one that has several. It is not found if a program changes it in another way, or if a line ends within its first
// characters (see evident).
//
// Start with New. Writer redacts a stream, Text a text.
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
	// Shortest is the length of the shortest secret that is found: of shorter ones, texts are full by chance.
	Shortest = 4
	// Mark takes the place of what is found.
	Mark = "***"
	// longLine is the length from which a line of a secret counts by itself.
	longLine = 12
	// evident is how much of a secret must stand before the end of a line for the next line to be taken for the rest of it.
	evident = 4
)

// Redactor knows secrets. It can be used by several goroutines at once. A nil one knows none.
type Redactor struct {
	states []state
	// begins says which bytes begin a pattern: few do, and what lies before them is no secret.
	begins [256]bool
}

// state is a place in the automaton of Aho and Corasick: the longest end of what was read with which a pattern begins.
type state struct {
	next map[byte]int32
	// shorter is the state of the next shorter end.
	shorter int32
	// depth is the length of that end, and found that of the longest pattern with which it ends; 0 for none.
	depth, found int32
}

// New returns a Redactor for these secrets, nil for none.
func New(secrets ...[]byte) *Redactor {
	r := &Redactor{states: make([]state, 1)}
	for _, secret := range secrets {
		for _, form := range formsOf(string(secret)) {
			r.add(form)
		}
	}
	if len(r.states) == 1 {
		return nil
	}
	r.link()
	return r
}

// formsOf returns how a secret may be written, without line ends.
func formsOf(secret string) []string {
	secret = strings.TrimRight(secret, "\r\n")
	if len(secret) < Shortest {
		return nil
	}
	quoted, _ := json.Marshal(secret) // A text can always be written.
	forms := []string{
		secret, strings.Trim(string(quoted), `"`), url.QueryEscape(secret), url.PathEscape(secret),
		hex.EncodeToString([]byte(secret)), strings.ToUpper(hex.EncodeToString([]byte(secret))),
	}
	if lines := strings.FieldsFunc(secret, isLineEnd); len(lines) > 1 {
		for _, line := range lines {
			if len(line) >= longLine {
				forms = append(forms, line)
			}
		}
	}
	// In base64 a text looks different behind one or two other bytes. The digits that it shares with its neighbours are left out.
	for before := range 3 {
		whole := make([]byte, before, before+len(secret))
		whole = append(whole, secret...)
		first, last := (before*8+5)/6, len(whole)*8/6
		if last-first < 2*Shortest {
			continue
		}
		for _, encoding := range []*base64.Encoding{base64.RawStdEncoding, base64.RawURLEncoding} {
			forms = append(forms, encoding.EncodeToString(whole)[first:last])
		}
	}
	for i, form := range forms {
		forms[i] = strings.Join(strings.FieldsFunc(form, isLineEnd), "")
	}
	return forms
}

func isLineEnd(r rune) bool { return r == '\n' || r == '\r' }

func (r *Redactor) add(pattern string) {
	if pattern == "" {
		return
	}
	r.begins[pattern[0]] = true
	at := int32(0)
	for i := range len(pattern) {
		next, ok := r.states[at].next[pattern[i]]
		if !ok {
			next = int32(len(r.states))
			if r.states[at].next == nil {
				r.states[at].next = make(map[byte]int32, 1)
			}
			r.states[at].next[pattern[i]] = next
			r.states = append(r.states, state{depth: r.states[at].depth + 1})
		}
		at = next
	}
	r.states[at].found = r.states[at].depth
}

// link finds the shorter ends, state by state in the order of their depth.
func (r *Redactor) link() {
	queue := []int32{0}
	for len(queue) > 0 {
		at := queue[0]
		queue = queue[1:]
		for b, next := range r.states[at].next {
			if at != 0 {
				r.states[next].shorter = r.step(r.states[at].shorter, b)
			}
			r.states[next].found = max(r.states[next].found, r.states[r.states[next].shorter].found)
			queue = append(queue, next)
		}
	}
}

// step returns the state after one more byte.
func (r *Redactor) step(at int32, b byte) int32 {
	for {
		if next, ok := r.states[at].next[b]; ok {
			return next
		}
		if at == 0 {
			return 0
		}
		at = r.states[at].shorter
	}
}

// Text returns a text without the secrets.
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

// Outputs takes the secrets out of values that are JSON.
func (r *Redactor) Outputs(values map[string]string) {
	if r == nil {
		return
	}
	for name, value := range values {
		hidden := r.Text(value)
		if !json.Valid([]byte(hidden)) { // It was a number.
			hidden = `"` + Mark + `"`
		}
		values[name] = hidden
	}
}

// Writer returns what writes to next without the secrets. It holds back what may be the beginning of one until more is written or it is
// closed. Closing does not close next. One goroutine uses it at a time.
func (r *Redactor) Writer(next io.Writer) io.WriteCloser {
	if r == nil {
		return open{next}
	}
	return &writer{redactor: r, next: next}
}

// open is the way to somebody without secrets.
type open struct{ io.Writer }

func (open) Close() error { return nil }

type writer struct {
	redactor *Redactor
	next     io.Writer
	at       int32
	// held is what may belong to a secret; hidden says which of its bytes do. hiding is set if the byte before did.
	held   []byte
	hidden []bool
	hiding bool
	out    []byte
}

func (w *writer) Write(p []byte) (int, error) {
	w.out = w.out[:0]
	for i := 0; i < len(p); i++ {
		if w.at == 0 && !w.redactor.begins[p[i]] { // as most bytes
			w.release(len(w.held))
			w.out, w.hiding = append(w.out, p[i]), false
			continue
		}
		w.take(p[i])
	}
	// The last depth bytes may begin a secret, not counting line ends.
	keep, depth := len(w.held), w.redactor.states[w.at].depth
	for ; depth > 0; keep-- {
		if !isLineEnd(rune(w.held[keep-1])) {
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

func (w *writer) take(b byte) {
	w.held, w.hidden = append(w.held, b), append(w.hidden, false)
	if isLineEnd(rune(b)) {
		if w.redactor.states[w.at].depth < evident {
			w.at = 0
		}
		return
	}
	w.at = w.redactor.step(w.at, b)
	for i, left := len(w.held)-1, w.redactor.states[w.at].found; left > 0; i-- {
		if !isLineEnd(rune(w.held[i])) {
			w.hidden[i] = true
			left--
		}
	}
}

// release hands on the first bytes of what is held.
func (w *writer) release(count int) {
	if count == 0 {
		return
	}
	for i, b := range w.held[:count] {
		if w.hidden[i] && !w.hiding {
			w.out = append(w.out, Mark...)
		}
		if w.hiding = w.hidden[i]; !w.hiding {
			w.out = append(w.out, b)
		}
	}
	w.held, w.hidden = append(w.held[:0], w.held[count:]...), append(w.hidden[:0], w.hidden[count:]...)
}

// Close hands on the rest.
func (w *writer) Close() error {
	w.at = 0
	w.release(len(w.held))
	return w.flush()
}
