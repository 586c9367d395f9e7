package turnqueue

import (
	"slices"
	"sync"
)

// Lanes has a lane for each name that is in use: one request holds it, and the others wait in a list. It never blocks.
// Its users decide how a request is woken, and which requests share a round. The zero value is ready.
// Like trie.Map, the type has functions instead of methods.
type Lanes[T any] struct {
	mu      sync.Mutex
	waiting map[string][]T // a name is present while its lane is held
}

// Enter takes a lane if it is free, and reports that. Otherwise wait may add the request to the list, under the mutex.
func Enter[T any](l *Lanes[T], name string, wait func(waiting []T) []T) (taken bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	list, held := l.waiting[name]
	if held {
		list = wait(list)
	} else if l.waiting == nil {
		l.waiting = map[string][]T{}
	}
	l.waiting[name] = list
	return !held
}

// Pass hands a lane to the first waiting request, which the caller must wake. If none waits, the lane becomes free.
func Pass[T any](l *Lanes[T], name string) (next T, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	list := l.waiting[name]
	if len(list) == 0 {
		delete(l.waiting, name)
		return next, false
	}
	l.waiting[name] = list[1:]
	return list[0], true
}

// Remove takes the matching requests out of a lane's list, and reports whether there were any. matches is called once for
// each request, in order, under the mutex.
func Remove[T any](l *Lanes[T], name string, matches func(T) bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	list, held := l.waiting[name]
	if held {
		l.waiting[name] = slices.DeleteFunc(list, matches)
	}
	return len(l.waiting[name]) < len(list)
}

// State returns how many requests wait for a lane, and whether it is held.
func State[T any](l *Lanes[T], name string) (waiting int, held bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	list, held := l.waiting[name]
	return len(list), held
}
