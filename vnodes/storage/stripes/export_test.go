package stripes

// This file shows the tests, which need a whole engine and so lie outside the package, what they look into.

const (
	BytesPerWrite = bytesPerWrite
	HotSlots      = hotSlots
)

func (h *Locks) Count(hash uint64, bytes int, perWrite uint64) Step {
	return h.count(hash, bytes, perWrite)
}
