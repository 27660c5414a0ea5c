package schedule

// heap is a binary min-heap. It avoids container/heap, which boxes every item in an interface and is too slow for a
// pass.
type heap[T any] struct {
	items []T
	less  func(a, b *T) bool
}

// newHeap builds a heap in place and takes ownership of items.
func newHeap[T any](items []T, less func(a, b *T) bool) heap[T] {
	al := heap[T]{items, less}
	for i := len(items)/2 - 1; i >= 0; i-- {
		al.siftDown(i)
	}
	return al
}

func (al *heap[T]) isEmpty() bool { return len(al.items) == 0 }

// top returns the smallest item. A caller that modifies it must call fix.
func (al *heap[T]) top() *T { return &al.items[0] }

func (al *heap[T]) fix() { al.siftDown(0) }

func (al *heap[T]) pop() T {
	top, last := al.items[0], len(al.items)-1
	al.items[0], al.items = al.items[last], al.items[:last]
	al.siftDown(0)
	return top
}

func (al *heap[T]) push(item T) {
	al.items = append(al.items, item)
	for i := len(al.items) - 1; i > 0 && al.less(&al.items[i], &al.items[(i-1)/2]); i = (i - 1) / 2 {
		al.items[i], al.items[(i-1)/2] = al.items[(i-1)/2], al.items[i]
	}
}

func (al *heap[T]) siftDown(i int) {
	for child := 2*i + 1; child < len(al.items); i, child = child, 2*child+1 {
		if child+1 < len(al.items) && al.less(&al.items[child+1], &al.items[child]) {
			child++
		}
		if !al.less(&al.items[child], &al.items[i]) {
			return
		}
		al.items[i], al.items[child] = al.items[child], al.items[i]
	}
}
