package wait

import "sync"

// All calls fn for all items at the same time, and waits for the calls. It returns their results in the order of items.
func All[T, R any](items []T, fn func(T) R) []R {
	results := make([]R, len(items))
	var wg sync.WaitGroup
	for i, item := range items {
		wg.Go(func() { results[i] = fn(item) }) // Owner: this call, which waits for it.
	}
	wg.Wait()
	return results
}
