package schedule

// heap has its least item first. Package container/heap would put each item into an interface, which a pass cannot afford.
type heap[T any] struct {
	items []T
	less  func(a, b *T) bool
}

// newHeap takes over the items.
func newHeap[T any](items []T, less func(a, b *T) bool) heap[T] {
	h := heap[T]{items, less}
	for i := len(items)/2 - 1; i >= 0; i-- {
		h.sink(i)
	}
	return h
}

func (h *heap[T]) empty() bool { return len(h.items) == 0 }

// top returns the least item. Whoever changes it calls fix.
func (h *heap[T]) top() *T { return &h.items[0] }

func (h *heap[T]) fix() { h.sink(0) }

func (h *heap[T]) pop() T {
	least, last := h.items[0], len(h.items)-1
	h.items[0], h.items = h.items[last], h.items[:last]
	h.sink(0)
	return least
}

func (h *heap[T]) push(item T) {
	h.items = append(h.items, item)
	for i := len(h.items) - 1; i > 0 && h.less(&h.items[i], &h.items[(i-1)/2]); i = (i - 1) / 2 {
		h.items[i], h.items[(i-1)/2] = h.items[(i-1)/2], h.items[i]
	}
}

func (h *heap[T]) sink(i int) {
	for child := 2*i + 1; child < len(h.items); i, child = child, 2*child+1 {
		if child+1 < len(h.items) && h.less(&h.items[child+1], &h.items[child]) {
			child++
		}
		if !h.less(&h.items[child], &h.items[i]) {
			return
		}
		h.items[i], h.items[child] = h.items[child], h.items[i]
	}
}
