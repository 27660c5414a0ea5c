package blob

import "context"

// Turns bounds how many processors some work takes at once. It has room for one value for each.
type Turns chan struct{}

// Take waits for a turn, and returns the function that ends it. Nil bounds nothing.
func (t Turns) Take() (end func()) {
	if t == nil {
		return func() {}
	}
	t <- struct{}{}
	return func() { <-t }
}

type turnsKey struct{}

// InTurns lets the writes of a context to a directory take turns while they need a processor: to make a file and fill it takes as long as
// to hash it. The wait for the disk takes no turn.
func InTurns(ctx context.Context, t Turns) context.Context {
	return context.WithValue(ctx, turnsKey{}, t)
}

func turnsOf(ctx context.Context) Turns {
	t, _ := ctx.Value(turnsKey{}).(Turns)
	return t
}
