package keyqueue

import "iter"

// Held returns the held items in the order in which they were added. The loop runs under the queue's
// lock, while workers may be using the items.
func (q *Queue[T]) Held() iter.Seq[T] {
	return func(yield func(T) bool) {
		q.mu.Lock()
		defer q.mu.Unlock()
		for n := q.oldest; n != nil; n = n.newer {
			if !yield(n.item) {
				return
			}
		}
	}
}

func (q *Queue[T]) link(n *Node[T]) {
	n.older = q.newest
	if q.newest != nil {
		q.newest.newer = n
	} else {
		q.oldest = n
	}
	q.newest = n
}

func (q *Queue[T]) unlink(n *Node[T]) {
	if n.older != nil {
		n.older.newer = n.newer
	} else {
		q.oldest = n.newer
	}
	if n.newer != nil {
		n.newer.older = n.older
	} else {
		q.newest = n.older
	}
	n.older = nil
	n.newer = nil
}
