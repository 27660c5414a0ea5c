package schedule

// heap is a binary min-heap. It avoids container/heap, which boxes every item in an interface and is too slow for a
// pass.
type heap[T any] struct {
	items []T
	less  func(a, b *T) bool
}

// newHeap builds a heap in place and takes ownership of items.
func newHeap[T any](items []T, less func(a, b *T) bool) heap[T] {
	h := heap[T]{items, less}
	for i := len(items)/2 - 1; i >= 0; i-- {
		h.siftDown(i)
	}
	return h
}

func (h *heap[T]) empty() bool { return len(h.items) == 0 }

// top returns the smallest item. A caller that modifies it must call fix.
func (h *heap[T]) top() *T { return &h.items[0] }

func (h *heap[T]) fix() { h.siftDown(0) }

func (h *heap[T]) pop() T {
	least, last := h.items[0], len(h.items)-1
	h.items[0], h.items = h.items[last], h.items[:last]
	h.siftDown(0)
	return least
}

func (h *heap[T]) push(item T) {
	h.items = append(h.items, item)
	for i := len(h.items) - 1; i > 0 && h.less(&h.items[i], &h.items[(i-1)/2]); i = (i - 1) / 2 {
		h.items[i], h.items[(i-1)/2] = h.items[(i-1)/2], h.items[i]
	}
}

func (h *heap[T]) siftDown(i int) {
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
