package queue

// LenOf returns the number of queued items in a flow.
func (q *Queue[K, T]) LenOf(key K) int {
	if f := q.flows[key]; f != nil {
		return len(f.items)
	}
	return 0
}
